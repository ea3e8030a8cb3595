// Tests the restart of jobs (programs that krg checkpoints periodically) after a power loss, under adverse
// conditions: a restore that hangs, an agent that dies during the restart, and a checkpoint that is corrupt
// on disk.
import { openSync, readdirSync, readFileSync, writeFileSync, writeSync } from 'node:fs';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';

const FIND_AGENT = "pgrep -of '^krgd --config'";
const [ANNA, BOB, CARL] = [51_101, 51_102, 51_103];
let lab: Lab;

const runInNode = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script], { cwd: '/' });

interface Job {
  readonly pid: number;
  readonly uid: number;
  readonly checkpointAgeMs: number;
  readonly state: string;
  readonly reason: string;
}

async function waitForJob(
  uid: number,
  predicate: (job: Job | undefined) => boolean,
): Promise<Job | undefined> {
  const find = async (): Promise<Job | undefined> =>
    (JSON.parse(await runInNode('krgadm jobs --json')) as Job[]).find((job) => job.uid === uid);
  return eventually(find, predicate, 60_000);
}

function checkpointsDirectory(pid: number): string {
  const jobs = `/run/krglab-${lab.name}/n1/kept/krg/jobs`;
  return `${jobs}/${readdirSync(jobs).find((name) => name.endsWith(`.${pid}`)) ?? ''}/${pid}`;
}

function lastVersion(pid: number): number {
  const names = readdirSync(checkpointsDirectory(pid));
  return Math.max(...names.map((name) => Number(/^v(\d+)$/.exec(name)?.[1] ?? 0)));
}

/** Flips one bit in the memory image of the job's latest checkpoint, as a disk may do in a power loss. */
function corruptLastCheckpoint(pid: number): void {
  const file = `${checkpointsDirectory(pid)}/v${lastVersion(pid)}/pages-1.img`;
  writeSync(openSync(file, 'r+'), Buffer.of((readFileSync(file)[0] ?? 0) ^ 1), 0, 1, 0);
}

const linesOf = async (file: string): Promise<number[]> =>
  (await runInNode(`cat /srv/jobs/${file}`)).split('\n').map(Number);

// Wrapper for CRIU that delays the restores of a user for as long as /srv/hold.UID exists.
const SLOW_CRIU = `#!/bin/sh
case "$*" in *swrk*)
  while [ -e "/srv/hold.$(id -u)" ]; do sleep 0.1; done
esac
exec COMMAND "$@"
`;

/**
 * Lets the user's delayed restore proceed, and stops CRIU for several of the agent's polls once the job's
 * process has its name back. The agent thus sees a process whose restore can still fail, and must not take the
 * process for a new job.
 */
async function resumeRestoreSlowly(uid: number): Promise<void> {
  const { pid = 0 } = (await waitForJob(uid, (job) => job !== undefined)) ?? {};
  const listing =
    await runInNode(`until criu=$(pgrep -o -u ${uid} -f '^/bin/sh /srv/criu'); do sleep 0.1; done
    rm /srv/hold.${uid}
    until [ "$name" = sh ] || [ ! -e /proc/$criu ]; do read -r name < /proc/${pid}/comm; done 2> /dev/null
    kill -STOP $criu; sleep 3; krgadm jobs --json; kill -CONT $criu; true`);
  expect((JSON.parse(listing) as Job[]).filter((job) => job.pid === pid)).toHaveLength(1);
}

beforeAll(async () => {
  lab = await startLab({ nodes: 1 });
  // The lab copies this file to the node at each boot.
  const settings = `/run/krglab-${lab.name}/n1/files/krg.toml`;
  const text = readFileSync(settings, 'utf8');
  const command = /command = "(.*)"/.exec(text)?.[1] ?? '';
  writeFileSync(settings, text.replace('interval = "auto"', 'interval = "2s"').replace(command, '/srv/criu'));
  await lab.exec('n1', ['sh', '-c', 'cat > /srv/criu; chmod 755 /srv/criu; mkdir -m 777 /srv/jobs'], {
    stdin: SLOW_CRIU.replace('COMMAND', command),
  });
  await lab.kill('n1');
  await lab.boot('n1');
  const job = 'i=0; while sleep 0.1; do i=$((i + 1)); echo $i; echo $i >&3; done';
  await lab.exec('n1', ['sh', '-c', 'cat > /srv/jobs/count'], { stdin: job });
  for (const [uid, files] of [
    [ANNA, '>> log 3>> kept'],
    [BOB, '> /dev/null 3>&1'],
  ] as const) {
    const credentials = `setpriv --reuid ${uid} --regid ${uid} --clear-groups`;
    await runInNode(
      `cd /srv/jobs; ${credentials} sh -c "krgrun --home --survive sh count ${files} 2> /dev/null < /dev/null &"`,
    );
    await waitForJob(uid, (found) => (found?.checkpointAgeMs ?? 0) > 0);
  }
}, 120_000);

afterAll(() => lab.stop());

test('restarts other jobs while one restore hangs, and restarts that job once even if the agent is killed', async () => {
  await runInNode(`touch /srv/hold.${ANNA}`);
  await lab.kill('n1');
  await lab.boot('n1');
  await waitForJob(BOB, (job) => job?.state === 'running');
  const before = await linesOf('log');
  const agent = await runInNode(FIND_AGENT);
  // `krgadm` fails while no agent is running, so retry until the new agent answers.
  await runInNode(`kill -9 ${agent}; until krgadm jobs > /dev/null 2>&1; do sleep 0.1; done`);
  await waitForJob(ANNA, (job) => job?.reason === 'restart in progress');
  // A restart truncates the log to its length at the checkpoint, but not while the restart may still fail.
  expect(await linesOf('log')).toEqual(before);
  await runInNode('echo 0 >> /srv/jobs/kept');
  await resumeRestoreSlowly(ANNA);
  // Another process has appended the 0 after the checkpoint, so neither file may be truncated.
  await waitForJob(ANNA, (job) => job?.reason.includes('job-files-not-rolled-back') === true);
  expect([await linesOf('log'), (await linesOf('kept')).at(-1)]).toEqual([before, 0]);
  await runInNode('touch -d 2020-01-01 /srv/jobs/kept'); // the 0 now counts as the job's own output
  await waitForJob(ANNA, (job) => job?.state === 'running');
  const lines = await eventually(
    () => linesOf('log'),
    (now) => now.length > before.length + 5,
  );
  expect(lines).toEqual(lines.map((_, index) => index + 1));
}, 120_000);

test('restarts a job a second time, from the previous checkpoint if the latest is corrupt', async () => {
  const { pid = 0 } = (await waitForJob(ANNA, (job) => job?.state === 'running')) ?? {};
  const first = lastVersion(pid);
  await eventually(
    () => Promise.resolve(lastVersion(pid)),
    (version) => version >= first + 2,
    60_000,
  );
  await lab.kill('n1');
  corruptLastCheckpoint(pid);
  const before = await linesOf('log').catch(() => []);
  await lab.boot('n1');
  await waitForJob(ANNA, (job) => job?.state === 'running');
  expect(await runInNode('krgadm log')).toMatch(
    new RegExp(`${pid} \\(sh\\) was not restarted: \\S+ is damaged: pages-1.img does not match its checksum`),
  );
  const lines = await eventually(
    () => linesOf('log'),
    (now) => now.length > before.length + 5,
  );
  expect(lines).toEqual(lines.map((_, index) => index + 1));
}, 120_000);

test('does not restart a job again that was restored and has finished while no agent was watching', async () => {
  const job = 'until [ -e finish ]; do sleep 0.1; done; mktemp finished.XXXXXX';
  await runInNode(`cd /srv/jobs; setpriv --reuid ${CARL} --regid ${CARL} --clear-groups \\
    krgrun --home --survive sh -c '${job}' > /dev/null 2>&1 < /dev/null &`);
  const { pid = 0 } = (await waitForJob(CARL, (found) => (found?.checkpointAgeMs ?? 0) > 0)) ?? {};
  await runInNode(`touch /srv/hold.${CARL}`);
  await lab.kill('n1');
  await lab.boot('n1');
  // A killed agent would be replaced immediately, so the agent is stopped until the job has ended.
  await runInNode(`until pgrep -u ${CARL} -f '^/bin/sh /srv/criu'; do sleep 0.1; done
    agent=$(${FIND_AGENT}); kill -STOP $agent
    touch /srv/jobs/finish; rm /srv/hold.${CARL}
    while [ -e /run/krg/jobs/${pid}.${CARL}.* ]; do sleep 0.1; done
    kill -9 $agent; until krgadm jobs > /dev/null 2>&1; do sleep 0.1; done`);
  await waitForJob(CARL, (found) => found === undefined);
  expect(await runInNode('ls /srv/jobs | grep -c ^finished')).toBe('1');
}, 120_000);

test("writes a job's data neither into a directory nor into a file that another user has created since", async () => {
  const jobs = [
    { uid: 51_104, path: '/srv/jobs/private', file: 'private/data', attack: 'mkdir -m 777' },
    { uid: 51_105, path: '/srv/jobs/data', file: 'data', attack: 'install -m 666 /dev/null' },
  ];
  for (const { uid, file } of jobs)
    await runInNode(`cd /srv/jobs; umask 0; setpriv --reuid ${uid} --regid ${uid} --clear-groups sh -c \\
      'mkdir -p $(dirname ${file}); exec krgrun --home --survive sleep 1000 3> ${file}' > /dev/null 2>&1 < /dev/null &`);
  for (const { uid } of jobs) await waitForJob(uid, (job) => (job?.checkpointAgeMs ?? 0) > 0);
  await runInNode(`kill -STOP $(${FIND_AGENT})`); // no further checkpoint
  for (const { path, attack } of jobs)
    await runInNode(`rm -r ${path}; ${attack} ${path}; chown ${BOB} ${path}`);
  await lab.kill('n1');
  await lab.boot('n1');
  for (const { uid, path } of jobs) {
    const job = await waitForJob(
      uid,
      (found) => found?.state === 'running' || found?.reason.includes(path) === true,
    );
    expect(job?.reason).toContain(`${path} now belongs to user ${BOB}`);
  }
  expect(await runInNode('ls -A /srv/jobs/private')).toBe('');
}, 120_000);
