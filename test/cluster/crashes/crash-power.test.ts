// Power loss of a node at every moment of a move. The others go on at once; then it boots again, empty.
import { CrashLab } from '../../helpers/crash-lab';
import { expectOutcome, runScenario } from '../../helpers/crash-matrix';
import { testEachFailpoint } from '../../helpers/crash-suite';
import { POWER_LOST } from '../../helpers/crash-rows';
import { cellsOf, nodeOf } from '../../helpers/crash-table';
import { compileFixture, eventually, scratchDirectory } from '../../helpers/migration';
import { sample } from '../../helpers/sample';

const scratch = scratchDirectory();
const crashLab = new CrashLab();
let program: string;

beforeAll(() => {
  program = compileFixture('journal', scratch.path);
});

afterAll(async () => {
  await crashLab.stop();
  scratch.remove();
});

describe.each(sample(POWER_LOST, 3))('$migration move, its $role loses power', ({ migration, role, row }) => {
  const node = nodeOf(migration, role);
  testEachFailpoint(crashLab, {
    cells: cellsOf(row),
    run: (cells) =>
      runScenario(crashLab, program, scratch.path, {
        migration,
        cells,
        event: async () => {
          await crashLab.powerOff(node);
          crashLab.releaseAll();
          await crashLab.boot(node);
        },
      }),
    check: (cell, observed) => expectOutcome(cell, observed, role !== 'home'),
  });
});

test('who cannot know stays frozen until its home is back, and krgps says so', async () => {
  const cells = cellsOf('---- --G- -G- --- ---');
  const listProcesses = (): Promise<string> =>
    crashLab.shell('n2').run("krgps --no-headers -o comm,stat,cantmove | grep '^journal'");
  const counts = (text: string): number[] =>
    [
      /^journal +F\S* +frozen until home node n1 reports/gm,
      /^journal +F\S* +paused until home node n1 reports/gm,
    ].map((pattern) => text.match(pattern)?.length ?? 0);
  await runScenario(crashLab, program, scratch.path, {
    migration: 'onward',
    cells,
    event: async () => {
      await crashLab.powerOff('n1');
      crashLab.releaseAll();
      await eventually(listProcesses, (text) => counts(text).join() === '2,2', 60_000);
      await crashLab.boot('n1');
    },
  });
  expect(await crashLab.findLeftovers()).toBe('');
}, 240_000);
