// Tests failover between untrusted nodes, such as classroom PCs that anybody may switch off. A job (a
// periodically checkpointed process tree) must restart on another untrusted node with access to the same
// files.
import { startLab, type Lab } from '../helpers/lab';
import { eventually } from '../helpers/migration';
import { nodeStates } from '../helpers/node-states';
import { joinNode } from '../helpers/join-command';
import { setUntrustedMode } from '../helpers/untrusted-opt-in';

/**
 * Makes a node checkpoint every 2 s and declare other nodes dead after a few seconds, and reloads the agent.
 */
const SHORTEN_TIMEOUTS_SCRIPT = `sed -i 's/^# interval = .*/interval = "2s"/; s/^# remote_timeout_s = .*/remote_timeout_s = 5/; s/^# home_timeout_s = .*/home_timeout_s = 4/' /etc/krg/krg.toml
  kill -HUP $(fuser /run/krg/krgd.lock 2>/dev/null)`;
const FAILPOINT = '/run/krg/failpoints/target-arrived';
let lab: Lab;
const runOnHome = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script], { cwd: '/' });

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1'; // the lab's agents inherit the variable
  lab = await startLab({ nodes: 3, bare: true });
  await lab.output('n1', ['krgadm', 'init']);
  for (const untrustedNode of ['n2', 'n3']) await joinNode(lab, untrustedNode, '--untrusted');
  for (const node of ['n1', 'n2', 'n3']) await lab.output(node, ['sh', '-c', SHORTEN_TIMEOUTS_SCRIPT]);
  await eventually(
    () => lab.output('n1', ['krgadm', 'nodes']),
    (output) => /3:online/.test(nodeStates(output)),
  );
  await setUntrustedMode(lab, 'n1', 'round-trip');
  // The scheduler could otherwise evict the job from n1, which the job denies, during the job's launch.
  await runOnHome('krgadm cluster stop --stay');
}, 120_000);
afterAll(async () => {
  delete process.env.KRG_FAILPOINTS;
  await lab.stop();
});

test('restarts a job on another untrusted node, in the same directory, after a power loss', async () => {
  await runOnHome('useradd -m anna; mkdir -m 700 /srv/job; chown anna /srv/job');
  await runOnHome('chown 4711 /srv'); // a third user may own an ancestor from the start
  // The job denies n1, so that the restart goes to n3 whatever the nodes' loads.
  const job =
    'cd /srv/job; krgrun --allow-untrusted --deny n1 --node n2 --survive sh -c "while sleep 0.1; do echo on >>log; done" >/srv/job/out 2>&1 & echo CANARY >/tmp/ticket';
  await lab.exec('n1', ['su', 'anna', '-s', '/bin/bash', '-c', job], { cwd: '/' });
  const jobs = async (): Promise<{ node: number; checkpointAgeMs: number }[]> =>
    JSON.parse(await runOnHome('krgadm jobs --json')) as { node: number; checkpointAgeMs: number }[];
  await eventually(jobs, ([first]) => first?.node === 2 && first.checkpointAgeMs > 0, 60_000);
  const onNext = (script: string): Promise<string> => lab.output('n3', ['sh', '-c', script], { cwd: '/' });
  await onNext(`echo pause >${FAILPOINT}`);
  await lab.kill('n2');
  // The restart has to wait until the lease of n2 has expired, and while another user has taken a directory over.
  await runOnHome('chown 4712 /srv');
  await eventually(
    () => runOnHome('krgadm log'),
    (log) => log.includes('/srv now belongs to user 4712'),
    60_000,
  );
  await runOnHome('chown 4711 /srv');
  await eventually(
    () => onNext(`ls ${FAILPOINT}*`),
    (names) => names.includes('reached'),
    60_000,
  );
  // The backups of open files stay at home, because an older checkpoint can have files that are not exported.
  const findImages = (directory: string): string => `find ${directory} -name 'open-*' -o -name files.img`;
  expect(await runOnHome(findImages('/var/lib/krg'))).toContain('open-0');
  // The checkpoint holds none of the user's other temporary files.
  expect(await runOnHome('grep -rl CANARY /var/lib/krg --include=files; :')).toBe('');
  expect(await onNext(`${findImages('/run/krg/images')}; rm ${FAILPOINT}`)).toMatch(/^\S+files\.img$/);
  await eventually(jobs, ([first]) => first?.node === 3, 60_000);
  // The checkpoint may precede the job's first write, so the log may not exist yet.
  const logSize = (): Promise<string> => runOnHome('stat -c %s /srv/job/log || echo 0');
  const before = await logSize();
  await eventually(logSize, (size) => Number(size) > Number(before));
}, 150_000);
