// Crash tests that cut a node's power at each step (failpoint) of a migration. The other nodes continue
// immediately. The failed node then boots again, without any of its former processes.
//
// A "first" migration goes from the home node n1 to n2, and an "onward" migration from n2 to n3.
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

describe.each(sample(POWER_LOST, 3))(
  '$migration migration, the $role node loses power',
  ({ migration, role, row }) => {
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
  },
);

test('keeps in-doubt copies frozen until their home node is back, and shows that in krgps', async () => {
  // One character per failpoint, in the notation of test/helpers/crash-table.ts. A `-` skips the failpoint.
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
