// Tests pre-copy migration, in which memory is copied in rounds while the program still runs on the source.
// These tests use the helper krg-precopy, for kernels that can track dirty pages only through userfaultfd.
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, eventually, readFileOrEmpty, scratchDirectory } from '../../helpers/migration';

// The program writes to less than half of its memory, so that pre-copy pays off however slow the rounds are.
const MIB = '96';
const HOT_MIB = 32;
const PAUSE_MS = 100;
const CHECK_COUNT = 3;
let lab: Lab;
let scratch: { path: string; remove: () => void };

beforeAll(async () => {
  lab = await startLab({ nodes: 2, balance: false, disks: 'shared' });
  scratch = scratchDirectory();
}, 60_000);

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

test('migrates a continuously writing program to another node and back with all its memory intact', async () => {
  const logFile = join(scratch.path, 'notes');
  const fixture = compileFixture('whole', scratch.path);
  const run = lab.spawn(
    'n1',
    ['sh', '-c', `echo $$; exec ${fixture} ${logFile} ${MIB} ${PAUSE_MS} ${HOT_MIB}`],
    {
      stdin: '',
    },
  );
  const pid = (await run.waitForOutput(/^(\d+)$/m))[1] ?? '';
  const waitForChecks = async (): Promise<string[]> => {
    const before = readFileOrEmpty(logFile).split('\n').length - 1;
    const lines = await eventually(
      () => Promise.resolve(readFileOrEmpty(logFile).split('\n').slice(0, -1)),
      ({ length }) => length >= before + CHECK_COUNT,
    );
    return lines.slice(before);
  };
  await waitForChecks();
  for (const target of ['n2', 'home']) {
    const trace = await lab.output('n1', ['migrate', '--trace', '--mode', 'precopy', pid, target]);
    expect(trace).toMatch(/^round 1 .*\n(round .*\n)+/m);
    expect(trace).toMatch(/^precopy: requested explicitly; .*; round \d sent /m);
    expect(new Set(await waitForChecks())).toEqual(new Set(['right kept']));
  }
  await lab.output('n1', ['kill', '-9', pid]);
  await run.result();
}, 120_000);
