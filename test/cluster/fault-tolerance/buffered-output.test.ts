// Tests `krgrun --output=held`, which buffers the output of a job (a program that krg checkpoints and
// restarts after a failure) on the home node until the next checkpoint. When the job's remote node fails, the
// restarted job must not contradict output that the reader has already received.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';

const LINES = 400;
let lab: Lab;

const runInNode = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script], { cwd: '/' });

// Each line contains a value that a second run would not reproduce, and the sum of all such values so far.
const PROGRAM = `import time
total = 0
for i in range(1, ${LINES} + 1):
  now = time.time_ns() % 1000000; total += now
  print(i, now, total, flush=True)
  time.sleep(0.1)`;

interface Line {
  readonly number: number;
  readonly now: number;
  readonly total: number;
}

/**
 * Returns the complete lines that the reader has received. Unbuffered Python writes a line field by field, so
 * the last line may be partial. The result is empty until the file exists.
 */
async function linesRead(): Promise<Line[]> {
  const { stdout } = await lab.exec('n1', ['cat', '/srv/read'], { cwd: '/' });
  return stdout
    .split('\n')
    .slice(0, -1)
    .map((line) => {
      const [number = 0, now = 0, total = 0] = line.split(' ').map(Number);
      return { number, now, total };
    });
}

beforeAll(async () => {
  process.env['KRG_TIMEOUT_SCALE'] = '1'; // the one failover in CI that waits for a lease of the real duration
  lab = await startLab({ nodes: 2, deadAfterS: 5 });
  await runInNode(`
    sed -i 's/^interval = "auto"/interval = "4s"/' /run/krg/krg.toml
    kill -HUP $(pgrep -of '^krgd --config')`);
}, 60_000);

afterAll(() => lab.stop());

test('delivers only output that is consistent with the restarted job', async () => {
  await lab.exec('n1', ['sh', '-c', 'cat > /srv/job.py'], { stdin: PROGRAM });
  await runInNode('krgrun --node n2 --output=held python3 /srv/job.py 2> /srv/errors | cat > /srv/read &');
  const before = await eventually(linesRead, ({ length }) => length > 100, 60_000);
  await lab.kill('n2');
  const after = await eventually(linesRead, ({ length }) => length >= LINES, 120_000);
  expect(after.slice(0, before.length)).toEqual(before);
  let total = 0;
  const expected = Array.from({ length: LINES }, (_none, index) => {
    const now = after[index]?.now ?? 0;
    return { number: index + 1, now, total: (total += now) };
  });
  expect(after).toEqual(expected);
}, 240_000);
