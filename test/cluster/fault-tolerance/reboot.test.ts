// Tests the restart of jobs (programs that krg checkpoints periodically) after their home node loses power.
// Each job must either restart automatically and finish correctly, or wait for a user or an administrator to
// act.
import { ATTACKER, setprivFor } from '../../helpers/attacker';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import { refusalText } from '../../helpers/refusal-matchers';

const TEAM = 51_077;
const COUNT = 300;
let lab: Lab;

const runInNode = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script], { cwd: '/' });

interface Job {
  readonly pid: number;
  readonly checkpointAgeMs: number;
  readonly nextCheckpointMs: number;
  readonly command: string;
  readonly state: string;
  readonly reason: string;
}

const jobs = async (): Promise<Job[]> => JSON.parse(await runInNode('krgadm jobs --json')) as Job[];

/**
 * Polls the job whose command line contains `keyword` until `predicate` accepts the job, and returns the job.
 */
async function waitForJob(
  keyword: string,
  predicate: (job: Job | undefined) => boolean,
  timeoutMs = 60_000,
): Promise<Job | undefined> {
  const find = async (): Promise<Job | undefined> =>
    (await jobs()).find(({ command }) => command.includes(keyword));
  return eventually(find, predicate, timeoutMs);
}

// All tests share one power loss, because checkpointing and booting take most of the time. No job exits by
// itself before the power loss.
const ANNA_SCRIPT = `cd /srv/jobs
sh -c "while sleep 0.2; do echo theirs; done" >> shared &
exec 9< <(echo pear; echo apple; exec sleep 1000)
krgcapset -k $$ -d +SURVIVE
sh -c "while sleep 0.2; do echo ours; done" >> shared &
sh -c "sort; echo sorted" <&9 > fruit &
sh -c "while sleep 0.3; do id -G > groups; done" > /dev/null &
sh -c "while sleep 0.3; do : killed; done" > /dev/null &
python3 -c "import os, time
with open('log', 'a', buffering=1) as log:
  for i in range(1, ${COUNT} + 1): log.write(str(i) + chr(10)); time.sleep(0.1)
while not os.path.exists('lost'): time.sleep(0.1)
print('counted', sum(map(int, open('log'))))" > result 2>&1 &
`;
const BOB_SCRIPT = 'krgrun --home --survive sh -c "while sleep 0.3; do : bobs; done" &';

beforeAll(async () => {
  lab = await startLab({ nodes: 1 });
  await runInNode(`
    sed -i 's/^interval = "auto"/interval = "2s"/' /run/krg/krg.toml
    kill -HUP $(pgrep -of '^krgd --config')
    groupadd -g ${TEAM} team; useradd -m anna; useradd -m bob; usermod -aG team anna
    mkdir -m 777 /srv/jobs`);
  for (const [user, script] of [
    ['anna', ANNA_SCRIPT],
    ['bob', BOB_SCRIPT],
    ['root', 'krgrun --home --lock --survive sleep 4321 &'],
  ] as const)
    await lab.exec('n1', ['su', user, '-s', '/bin/bash', '-c', script], { cwd: '/' });
  await eventually(
    jobs,
    (all) => all.length === 7 && all.every(({ checkpointAgeMs }) => checkpointAgeMs > 0),
    60_000,
  );
  const killed = await waitForJob('killed', (job) => job !== undefined);
  await runInNode(`kill ${killed?.pid ?? 0}; gpasswd -d anna team; chage -E 1 bob`);
  await waitForJob('killed', (job) => job === undefined);
  // The shared file must grow after the last checkpoint.
  await runInNode(
    `sed -i 's/^interval = "2s"/interval = "1h"/' /run/krg/krg.toml; kill -HUP $(pgrep -of '^krgd --config')`,
  );
  await waitForJob('ours', (job) => (job?.nextCheckpointMs ?? 0) > 600_000);
  const groups = await waitForJob('groups', (job) => (job?.nextCheckpointMs ?? 0) > 600_000);
  await runInNode(`su anna -c 'krgcapset -f -k ${groups?.pid ?? 0} -p -DISTANT_FORK -i -DISTANT_FORK'`);
  await runInNode('echo last >> /srv/jobs/shared');
  await lab.kill('n1');
  await lab.boot('n1');
  await runInNode('touch /srv/jobs/lost');
  // Wait until the agent has read the checkpoints, which supply the jobs' command lines.
  await eventually(jobs, (all) => all.length > 0 && all.every(({ checkpointAgeMs }) => checkpointAgeMs > 0));
}, 150_000);

afterAll(() => lab.stop());

// Runs first, while the job of the next test is still counting.
test("checkpoints a new job while another user's job with the same PID awaits its restart", async () => {
  const { pid = 0 } = (await waitForJob('4321', (job) => job?.state === 'pending')) ?? {};
  await runInNode(`until echo ${pid - 1} > /proc/sys/kernel/ns_last_pid
    setsid ${setprivFor(ATTACKER).join(' ')} krgrun --home --survive sleep 8765 > /dev/null 2>&1 < /dev/null &
    [ $! = ${pid} ]; do kill $!; done`);
  const newJob = await waitForJob('8765', (job) => (job?.checkpointAgeMs ?? 0) > 0);
  expect(newJob?.pid).toBe(pid);
  await runInNode(`kill ${pid}`);
  await waitForJob('8765', (job) => job === undefined);
  expect(await waitForJob('4321', () => true)).toMatchObject({ pid, state: 'pending' });
}, 90_000);

test('restarts a job that appends to a log, without lost or duplicate lines', async () => {
  await eventually(
    () => runInNode('cat /srv/jobs/result'),
    (result) => result !== '',
    60_000,
  );
  await waitForJob('log', (job) => job === undefined);
  expect(await runInNode('cat /srv/jobs/result')).toBe(`counted ${(COUNT * (COUNT + 1)) / 2}`);
  const numbers = Array.from({ length: COUNT }, (_, index) => String(index + 1));
  expect((await runInNode('cat /srv/jobs/log')).split('\n')).toEqual(numbers);
}, 90_000);

test('makes a job that read from a pipe wait for new input, which only its user may attach', async () => {
  const job = await waitForJob('sort', (found) => found?.state === 'waiting');
  const attach = `krgadm attach ${job?.pid ?? 0}`;
  expect(job?.reason).toBe(`input pipe is gone; reconnect with ${attach}`);
  const asOtherUser = ['setpriv', '--reuid', '51099', '--clear-groups', 'sh', '-c', attach];
  const otherUserResult = await lab.exec('n1', asOtherUser, { cwd: '/' });
  expect(otherUserResult).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('the job belongs to another user') as string,
  });
  // A confined process of the job's user passes neither the agent nor the socket's directory.
  const connect = `import socket; socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET).connect("/run/krg/jobs/${job?.pid ?? 0}")`;
  const whenConfined = async (script: string): Promise<string> =>
    (await lab.exec('n1', ['unshare', '--net', 'su', 'anna', '-c', script], { cwd: '/' })).stderr;
  expect(await whenConfined(`python3 -c '${connect}'`)).toContain('Permission denied');
  expect(await whenConfined(attach)).toContain('its own net namespace');
  await lab.output('n1', ['su', 'anna', '-c', attach], { cwd: '/', stdin: 'fig\n' });
  expect(await runInNode('cat /srv/jobs/fruit')).toBe('apple\nfig\npear\nsorted');
}, 90_000);

test('does not restore a group from which the user has been removed', async () => {
  await runInNode('rm /srv/jobs/groups');
  const groups = await eventually(
    () => runInNode('cat /srv/jobs/groups 2>&1 || :'),
    (text) => /^\d/.test(text),
  );
  expect(groups).toBe(await runInNode('id -g anna'));
}, 90_000);

test('does not restore a capability that the user has dropped since the checkpoint', async () => {
  const job = await waitForJob('groups', (found) => found?.state === 'running');
  const { permitted } = JSON.parse(await runInNode(`krgcapset -k ${job?.pid ?? 0} -s --json`)) as {
    permitted: string[];
  };
  expect(permitted).toContain('SURVIVE');
  expect(permitted).not.toContain('DISTANT_FORK');
}, 90_000);

test('makes a job wait if other processes also append to its file, until its user keeps the files', async () => {
  const job = await waitForJob('ours', (found) =>
    refusalText('job-files-not-rolled-back').test(found?.reason ?? ''),
  );
  expect(job).toMatchObject({
    state: 'pending',
    reason: expect.stringContaining('/srv/jobs/shared') as string,
  });
  await runInNode(`su anna -c 'krgadm jobs --keep-files ${job?.pid ?? 0}'`);
  await waitForJob('ours', (found) => found?.state === 'running');
  expect(await runInNode('grep -c last /srv/jobs/shared')).toBe('1');
}, 90_000);

test("delays the restart while an account is expired, and lets root restart root's job manually", async () => {
  const bobJob = await waitForJob('bobs', (job) =>
    refusalText('job-account-invalid', 'bob', 'Your account has expired').test(job?.reason ?? ''),
  );
  expect(bobJob?.state).toBe('pending');
  await runInNode('chage -E -1 bob');
  // A refused restart is retried after 60 s, and then after 120 s.
  await waitForJob('bobs', (job) => job?.state === 'running', 150_000);
  const rootJob = await waitForJob('4321', (job) => refusalText('job-needs-root').test(job?.reason ?? ''));
  const restartCommand = /restart \/[^\s`]+/.exec(rootJob?.reason ?? '')?.[0] ?? '';
  lab.spawn('n1', ['sh', '-c', restartCommand], { stdin: '' });
  await waitForJob('4321', (job) => job?.state === 'running');
  expect((await jobs()).filter(({ pid }) => pid === rootJob?.pid)).toHaveLength(1);
}, 210_000);

test('does not restart a job that was killed', async () => {
  expect((await jobs()).map(({ command }) => command).join()).not.toContain('killed');
  expect(await runInNode('ps -e -o args')).not.toContain(': killed');
});

test('revokes the links of krgadm attach that a killed agent has left behind', async () => {
  await runInNode(`mkdir -p /run/krg/attach; touch /run/krg/attach/stale
    rm /run/krg/ready; kill -KILL $(pgrep -of '^krgd --config')`);
  await eventually(() => runInNode('cat /run/krg/ready || :'), Boolean, 60_000);
  expect(await runInNode('ls /run/krg/attach || :')).toBe('');
}, 90_000);
