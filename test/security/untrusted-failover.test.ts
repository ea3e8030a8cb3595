// A room whose machines are switched off whenever somebody likes: a job goes on on another one, with the files that it
// had there.
import { startLab, type Lab } from '../helpers/lab';
import { eventually } from '../helpers/migration';

/** It is saved often, and nobody is waited for for long. */
const SHORTEN_TIMEOUTS_SCRIPT = `sed -i 's/^# interval = .*/interval = "2s"/; s/^# remote_timeout_s = .*/remote_timeout_s = 5/; s/^# home_timeout_s = .*/home_timeout_s = 4/' /etc/krg/krg.toml
  kill -HUP $(fuser /run/krg/krgd.lock 2>/dev/null)`;
let lab: Lab;
const runOnHome = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script], { cwd: '/' });

beforeAll(async () => {
  lab = await startLab({ nodes: 3, bare: true });
  await lab.output('n1', ['krgadm', 'init']);
  for (const untrustedNode of ['n2', 'n3'])
    await lab.output(
      untrustedNode,
      (await lab.output('n1', ['krgadm', 'token', 'create', '--untrusted'])).split(' '),
    );
  for (const node of ['n1', 'n2', 'n3']) await lab.output(node, ['sh', '-c', SHORTEN_TIMEOUTS_SCRIPT]);
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes']),
    (output) => /3:online/.test(output),
  );
}, 120_000);
afterAll(() => lab.stop());

test('a job of a host that is switched off goes on on another, in its directory', async () => {
  await runOnHome(`useradd -m anna; mkdir -m 700 /srv/job; chown anna /srv/job
    for each in 1 2 3; do (while :; do :; done) >/dev/null 2>&1 & done`); // there is more room elsewhere
  const job =
    'cd /srv/job; krgrun --node n2 --survive sh -c "while sleep 0.1; do echo on >>log; done" >/srv/job/out 2>&1 &';
  await lab.exec('n1', ['su', 'anna', '-s', '/bin/bash', '-c', job], { cwd: '/' });
  const jobs = async (): Promise<{ node: number; checkpointAgeMs: number }[]> =>
    JSON.parse(await runOnHome('krgadm jobs --json')) as { node: number; checkpointAgeMs: number }[];
  await eventually(jobs, ([first]) => first?.node === 2 && first.checkpointAgeMs > 0, 60_000);
  await lab.kill('n2');
  await eventually(jobs, ([first]) => first?.node === 3, 60_000); // not before the lease of n2 is over
  const logSize = (): Promise<string> => runOnHome('stat -c %s /srv/job/log');
  const before = await logSize();
  await eventually(logSize, (size) => Number(size) > Number(before));
}, 150_000);
