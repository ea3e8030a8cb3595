// Tests `krgadm nodes reboot` on a node that has jobs (programs that krg checkpoints and restarts after a
// failure). The jobs must not block the reboot, must lose no work, and must restart when the node is back.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';

const COUNT = 250;
let lab: Lab;

const runInNode = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script], { cwd: '/' });

beforeAll(async () => {
  lab = await startLab({ nodes: 2 });
  await runInNode('useradd -m anna; mkdir -m 777 /srv/jobs');
}, 60_000);

afterAll(() => lab.stop());

test('checkpoints the jobs of a node before krgadm nodes reboot, and restarts them afterwards', async () => {
  // The job waits for the file `back`, so the job outlasts the reboot even on a slow machine.
  const loop = `i=0; while [ $i -lt ${COUNT} ]; do i=$((i+1)); echo $i; sleep 0.1; done
    until [ -e back ]; do sleep 0.1; done; echo end`;
  const script = `cd /srv/jobs; krgrun --home --survive sh -c '${loop}' > out &`;
  await lab.exec('n1', ['su', 'anna', '-s', '/bin/bash', '-c', script], { cwd: '/' });
  await eventually(
    () => runInNode('krgadm jobs'),
    (text) => /n1 +\d+s .* running/.test(text),
    60_000,
  );
  const done = await lab.output('n2', ['krgadm', 'nodes', 'reboot', 'n1'], { timeoutMs: 100_000 });
  expect(done).toMatch(
    /^jobs that will restart from a checkpoint when n1 is back: \d+\nn1 is rebooting\nn1 is back/m,
  );
  await runInNode('touch /srv/jobs/back');
  const expected = [...Array.from({ length: COUNT }, (_, index) => String(index + 1)), 'end'];
  const lines = await eventually(
    async () => (await runInNode('cat /srv/jobs/out')).split('\n'),
    (found) => found.at(-1) === 'end',
    90_000,
  );
  expect(lines).toEqual(expected);
}, 240_000);
