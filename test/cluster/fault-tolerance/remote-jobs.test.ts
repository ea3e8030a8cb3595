// Tests jobs (programs that krg checkpoints and restarts after a failure) that run on a remote node. Such a
// job is checkpointed without migrating, and survives the failure of both the remote node and the home node.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, migrateTo, locateProcess, shimPidOf } from '../../helpers/migration';
import { waitUntilConnected } from '../../helpers/node-client';
import { refusalText } from '../../helpers/refusal-matchers';

const COUNT = 400;
let lab: Lab;

const runInNode = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script], { cwd: '/' });

const killShim = (pid: number): string => `kill -9 ${shimPidOf(pid, 'monitor')}`;

interface Job {
  readonly pid: number;
  readonly node: number;
  readonly checkpointAgeMs: number;
  readonly state: string;
  readonly reason: string;
  /** The command line at the last checkpoint. */
  readonly command: string;
}

// On a slow machine, the first checkpoint can precede krgrun's execution of the program.
const hasPerlCheckpoint = ({ checkpointAgeMs, command }: Job): boolean =>
  checkpointAgeMs > 0 && command.startsWith('perl ');

// The program forks a child on the remote node, so the child's PID is from that node's range. Little memory
// changes between checkpoints, so checkpoints can be incremental. The program waits for the file `lost`,
// which the test creates after both nodes have failed.
const PROGRAM = `python3 -c "import os, random, subprocess, time
make = lambda: bytearray(random.Random(1).randbytes(20 << 20))
data = make()
subprocess.Popen(['sleep', '1000'])
with open('log', 'a', buffering=1) as log:
  for i in range(1, ${COUNT} + 1): log.write(str(i) + chr(10)); data[i * 4096] = 7; time.sleep(0.1)
while not os.path.exists('lost'): time.sleep(0.1)
same = make()
for i in range(1, ${COUNT} + 1): same[i * 4096] = 7
print('counted', sum(map(int, open('log'))), data == same)" > result 2>&1`;

// Must be repeated after each boot, because the lab resets the configuration of a node that boots.
const shortenCheckpointInterval = (): Promise<string> =>
  runInNode(`sed -i 's/^interval = "auto"/interval = "2s"/' /run/krg/krg.toml
    kill -HUP $(pgrep -of '^krgd --config')`);

const previousFailpoints = process.env.KRG_FAILPOINTS;

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ nodes: 2, deadAfterS: 5 });
  await shortenCheckpointInterval();
  await runInNode('useradd -m anna; mkdir -m 777 /srv/jobs');
}, 60_000);

afterAll(async () => {
  await lab.stop();
  if (previousFailpoints === undefined) delete process.env.KRG_FAILPOINTS;
  else process.env.KRG_FAILPOINTS = previousFailpoints;
});

test('turns a migrated process into a job when it is given SURVIVE on the remote node', async () => {
  const pid = Number(await runInNode('sleep 1000 > /dev/null & migrate $! n2 && echo $!'));
  await lab.output('n2', ['krgcapset', '-k', String(pid), '-e', '+SURVIVE']);
  const jobs = async (): Promise<Job[]> => JSON.parse(await runInNode('krgadm jobs --json')) as Job[];
  await eventually(jobs, (all) => all.some((job) => job.pid === pid && job.node === 2));
  await runInNode(`krgkill -9 ${pid}`);
  await eventually(jobs, (all) => all.length === 0);
}, 60_000);

test.each(['n2', 'n1'])(
  'applies survive.after to a process that was started remotely and now runs on %s',
  async (node) => {
    const after = (span: string): string =>
      `sed -i 's/^after = .*/after = "${span}"/' /run/krg/krg.toml; kill -HUP $(pgrep -of '^krgd --config')`;
    const pid = Number(
      await runInNode(
        "krgrun --node n2 sh -c 'echo $$; exec > /dev/null; while :; do :; done' < /dev/null > /srv/jobs/pid 2> /dev/null & until [ -s /srv/jobs/pid ]; do sleep 0.1; done; cat /srv/jobs/pid; rm /srv/jobs/pid",
      ),
    );
    if (node === 'n1') await migrateTo(lab, pid, node);
    await runInNode(after('1s'));
    const jobs = async (): Promise<Job[]> => JSON.parse(await runInNode('krgadm jobs --json')) as Job[];
    await eventually(jobs, (all) => all.some((job) => job.pid === pid && job.checkpointAgeMs > 0), 30_000);
    await runInNode(`${after('never')}; krgkill -9 ${pid}`);
    await eventually(jobs, (all) => all.length === 0);
  },
  60_000,
);

test('runs a child of a remote program that requests SURVIVE, and reports that it is not checkpointed', async () => {
  const script = 'krgrun --survive echo runs; krgcapset -d +SURVIVE 2>&1; exit';
  expect(await runInNode(`krgrun --node n2 sh -c '${script}'`)).toMatch(
    /^runs\n.*is checkpointed only as part of that program/,
  );
  expect(await runInNode('krgadm log')).toContain('is not checkpointed: its parent was migrated');
}, 60_000);

test('keeps the checkpoints of a job that is lost after its return home', async () => {
  const jobs = async (): Promise<Job[]> => JSON.parse(await runInNode('krgadm jobs --json')) as Job[];
  const pid = Number(await runInNode('krgrun --home --survive sleep 1000 > /dev/null 2>&1 & echo $!'));
  await eventually(jobs, ([job]) => job?.pid === pid && job.checkpointAgeMs > 0, 60_000);
  await migrateTo(lab, pid, 'n2');
  await migrateTo(lab, pid, 'n1');
  await runInNode(killShim(pid));
  const [lost] = await eventually(jobs, ([job]) => job === undefined || job.reason.includes('[job-lost]'));
  expect(lost?.state).toBe('pending');
  expect(lost?.reason).toMatch(refusalText('job-lost', 'n1', 'the credentials of root'));
  // The next agent must not take the job's absence for an exit.
  await runInNode(
    "agent=$(pgrep -of '^krgd --config'); kill -STOP $agent; rm /run/krg/ready; kill -9 $agent",
  );
  await eventually(
    () => runInNode('cat /run/krg/ready || :'),
    (nodes) => nodes.includes('n2'),
    120_000,
  );
  const [kept] = await eventually(jobs, ([job]) => job === undefined || job.reason !== '');
  expect(kept?.state).toBe('pending');
  lab.spawn('n1', ['sh', '-c', /restart \/[^\s`]+/.exec(lost?.reason ?? '')?.[0] ?? ''], { stdin: '' });
  await eventually(jobs, ([job]) => job?.state === 'running');
  await runInNode(`krgkill -9 ${pid}`);
  await eventually(jobs, (all) => all.length === 0);
}, 180_000);

test("restarts a user's job in its cgroup when it is lost at home, and again when its stream holder or parent is killed", async () => {
  const jobs = async (): Promise<Job[]> => JSON.parse(await runInNode('krgadm jobs --json')) as Job[];
  const script = 'echo $$; exec krgrun --home --survive perl -e "sysread STDIN, \\$_, 1" > /dev/null 2>&1';
  const enterCgroup = `limited=$(findmnt -nt cgroup2 -o TARGET | tail -1)/limited
    mkdir $limited && echo $$ > $limited/cgroup.procs && exec "$@"`;
  const run = lab.spawn(
    'n1',
    [
      'sh',
      '-c',
      enterCgroup,
      'sh',
      'setpriv',
      '--reuid=anna',
      '--regid=anna',
      '--init-groups',
      'sh',
      '-c',
      script,
    ],
    { cwd: '/' },
  );
  const pid = Number((await run.waitForOutput(/^(\d+)\n/))[1]);
  const waitForRestart = (cause: string): Promise<string> =>
    eventually(
      () => runInNode('krgadm log'),
      (log) => new RegExp(`${pid} \\S+ was lost on ${cause}.* and restarted`).test(log),
      60_000,
    );
  await eventually(jobs, ([job]) => job?.pid === pid && job.checkpointAgeMs > 0, 60_000);
  // A checkpoint that falls due during a migration must not record the freezer as the job's cgroup.
  const failpoint = '/run/krg/failpoints/home-dumped';
  await runInNode(`echo pause > ${failpoint}`);
  const migration = migrateTo(lab, pid, 'n2');
  await runInNode(`until [ -e ${failpoint}.reached ]; do sleep 0.1; done`);
  const recordFile = `/run/krg/lib/jobs/*.${pid}/job.json`;
  await runInNode(`touch /srv/jobs/frozen; until [ ${recordFile} -nt /srv/jobs/frozen ]; do sleep 0.1; done`);
  const recordWhileFrozen = await runInNode(`cat ${recordFile}; rm ${failpoint}`);
  await migration;
  expect(recordWhileFrozen).toContain('/limited"');
  await migrateTo(lab, pid, 'n1');
  await runInNode(killShim(pid));
  await waitForRestart('n1');
  await runInNode("kill -9 $(pgrep -of 'krg-job-stream[s] --socket=')"); // the job reads EOF and exits
  await waitForRestart('n1 .krg-job-streams');
  await runInNode(`kill -9 $(ps -o ppid= -p ${pid})`);
  await waitForRestart('n1 .krg-job-streams[^]*was lost on n1 .krg-job-streams');
  expect(await runInNode(`grep ^0:: /proc/${pid}/cgroup`)).toContain('/limited/');
  await runInNode(`krgkill -9 ${pid}`);
  await eventually(jobs, (all) => all.length === 0);
}, 180_000);

test('rolls files back correctly if the remote node fails while the home node is storing a checkpoint', async () => {
  const failpoint = '/run/krg/failpoints/checkpoint-arrived';
  const job = 'cd /srv/jobs; i=0; while sleep 0.1; do i=$((i + 1)); echo $i >> appended; done';
  await runInNode(`krgrun --node n2 --survive sh -c '${job}' > /dev/null 2>&1 &`);
  const numbers = async (): Promise<number[]> =>
    (await runInNode('cat /srv/jobs/appended || :')).split('\n').map(Number);
  await eventually(numbers, ({ length }) => length > 10);
  await runInNode(`echo pause > ${failpoint}; until [ -e ${failpoint}.reached ]; do sleep 0.1; done`);
  const checkpointed = await numbers();
  await eventually(numbers, ({ length }) => length > checkpointed.length + 10);
  await lab.kill('n2');
  await runInNode(`sleep 3; rm ${failpoint}`);
  const before = await numbers();
  const after = await eventually(numbers, ({ length }) => length > before.length + 10, 90_000);
  expect(after).toEqual(after.map((_number, index) => index + 1));
  await runInNode('krgkill -9 $(krgadm jobs --json | grep -oP \'"pid": *\\K\\d+\')');
  await lab.boot('n2');
  await waitUntilConnected(lab, ['n1', 'n2']);
}, 180_000);

test('finishes a job correctly after its remote node and then its home node lose power', async () => {
  const script = `cd /srv/jobs; krgrun --node n2 --survive ${PROGRAM} &`;
  await lab.exec('n1', ['su', 'anna', '-s', '/bin/bash', '-c', script], { cwd: '/' });
  // Waits until the job runs on `node` and has a checkpoint newer than this call. Returns the job's PID.
  const waitForCheckpointOn = async (node: number): Promise<number> => {
    const sinceMs = Date.now();
    const jobs = async (): Promise<Job[]> => JSON.parse(await runInNode('krgadm jobs --json')) as Job[];
    const [job] = await eventually(
      jobs,
      ([found]) =>
        found?.node === node && found.checkpointAgeMs > 0 && found.checkpointAgeMs < Date.now() - sinceMs,
      60_000,
    );
    return job?.pid ?? 0;
  };
  const pid = await waitForCheckpointOn(2);
  const waitForIncrementalCheckpoint = async (): Promise<void> =>
    void (await eventually(
      () => runInNode(`ls -d /run/krg/lib/jobs/*/${pid}/v*/parent || :`),
      (found) => found !== '',
      30_000,
    ));
  await waitForIncrementalCheckpoint();
  await lab.kill('n2');
  await eventually(
    () => locateProcess(lab, pid),
    (node) => node === 'n1',
    60_000,
  );
  await lab.boot('n2');
  await waitUntilConnected(lab, ['n1', 'n2']);
  await migrateTo(lab, pid, 'n2');
  await waitForCheckpointOn(2);
  await waitForIncrementalCheckpoint();
  // The power fails when a checkpoint has been stored, but the list of the job's appended files has not.
  const failpoint = '/run/krg/failpoints/job-checkpoint-stored';
  await runInNode(
    `echo pause > ${failpoint}; until [ -e ${failpoint}.reached ]; do sleep 0.1; done; sleep 0.5`,
  );
  await lab.kill('n1');
  await lab.boot('n1');
  await runInNode(`rm -f ${failpoint}; touch /srv/jobs/lost`);
  await eventually(
    () => lab.exec('n1', ['cat', '/srv/jobs/result']),
    ({ stdout }) => stdout.endsWith('\n'), // unbuffered Python writes a line field by field
    90_000,
  );
  expect(await runInNode('cat /srv/jobs/result')).toBe(`counted ${(COUNT * (COUNT + 1)) / 2} True`);
  const numbers = Array.from({ length: COUNT }, (_, index) => String(index + 1));
  expect((await runInNode('cat /srv/jobs/log')).split('\n')).toEqual(numbers);
}, 240_000);

test("lets a job wait if the home node lost power before listing the only checkpoint's appended files", async () => {
  const failpoint = '/run/krg/failpoints/job-checkpoint-stored';
  const jobs = async (): Promise<Job[]> => JSON.parse(await runInNode('krgadm jobs --json')) as Job[];
  await runInNode('pkill -KILL -u anna || :'); // the previous job's child
  await eventually(jobs, (all) => all.length === 0, 60_000);
  await waitUntilConnected(lab, ['n1', 'n2']);
  await runInNode(`rm -f ${failpoint}.reached; echo pause > ${failpoint}`);
  const program = `perl -e 'open(LOG, ">>", "only"); syswrite(LOG, ++$n . "\\n") while select(undef, undef, undef, 0.1) >= 0'`;
  const script = `cd /srv/jobs; krgrun --node n2 --survive ${program} > /dev/null 2>&1 &`;
  await lab.exec('n1', ['su', 'anna', '-s', '/bin/bash', '-c', script], { cwd: '/' });
  await runInNode(`until [ -e ${failpoint}.reached ]; do sleep 0.1; done`);
  await lab.kill('n1');
  await lab.boot('n1');
  await runInNode(`rm -f ${failpoint}`);
  const isDecided = ([job]: Job[]): boolean => job?.state !== 'pending' || job.reason.includes('rolled');
  const [job] = await eventually(jobs, isDecided, 90_000);
  expect(job).toMatchObject({
    state: 'pending',
    reason: expect.stringContaining('job-files-not-rolled-back'),
  });
  expect(job?.reason).toContain('before it had listed the appended files');
  await runInNode(`krgadm jobs --keep-files ${job?.pid ?? 0}`);
  await eventually(jobs, ([found]) => found !== undefined && found.state !== 'pending', 60_000);
}, 240_000);

test('truncates a log to which the remote job had not yet written at the checkpoint', async () => {
  const failpoint = '/run/krg/failpoints/job-checkpoint-stored';
  const jobs = async (): Promise<Job[]> => JSON.parse(await runInNode('krgadm jobs --json')) as Job[];
  await runInNode('pkill -KILL -u anna || :');
  await eventually(jobs, (all) => all.length === 0, 60_000);
  await waitUntilConnected(lab, ['n1', 'n2']);
  await shortenCheckpointInterval();
  const program = `perl -e 'for (qw(first last)) { select undef, undef, undef, 0.1 until -e; syswrite STDOUT, "$_\\n" }'`;
  const script = `cd /srv/jobs; echo old > late; krgrun --node n2 --survive ${program} >> late 2> /dev/null &`;
  await lab.exec('n1', ['su', 'anna', '-s', '/bin/bash', '-c', script], { cwd: '/' });
  await eventually(jobs, (all) => all.some(hasPerlCheckpoint), 60_000);
  // The failpoint prevents further usable checkpoints.
  await runInNode(`rm -f ${failpoint}.reached; echo pause > ${failpoint}`);
  await eventually(
    () => lab.exec('n1', ['test', '-e', `${failpoint}.reached`]),
    ({ code }) => code === 0,
    60_000,
  );
  const readLog = (): Promise<string> => runInNode('cat /srv/jobs/late');
  await runInNode('touch /srv/jobs/first');
  await eventually(readLog, (text) => text.endsWith('first'), 60_000);
  await lab.kill('n1');
  await lab.boot('n1');
  await runInNode(`rm -f ${failpoint}; touch /srv/jobs/last`);
  expect(await eventually(readLog, (text) => text.endsWith('last'), 90_000)).toBe('old\nfirst\nlast');
}, 300_000);

describe('two jobs that write to one file, after the home node loses power', () => {
  const WRITER = `perl -e 'until (-e "end") { syswrite STDOUT, "$ARGV[0] " . ++$n . "\\n"; select undef, undef, undef, 0.05 }
    syswrite STDOUT, "$ARGV[0] end\\n"'`;
  const jobs = async (): Promise<Job[]> => JSON.parse(await runInNode('krgadm jobs --json')) as Job[];

  /** Resolves with the jobs once each job has restarted or waits for its user. */
  async function startAndLosePower(script: string): Promise<Job[]> {
    await runInNode('pkill -KILL -u anna; rm -f /srv/jobs/end');
    await eventually(jobs, (all) => all.length === 0, 60_000);
    await waitUntilConnected(lab, ['n1', 'n2']);
    await shortenCheckpointInterval();
    await lab.exec('n1', ['su', 'anna', '-s', '/bin/bash', '-c', `cd /srv/jobs; ${script}`], { cwd: '/' });
    await eventually(jobs, (all) => all.filter(hasPerlCheckpoint).length === 2, 60_000);
    await lab.kill('n1');
    await lab.boot('n1');
    const isDecided = ({ state, reason }: Job): boolean => state !== 'pending' || reason.includes('rolled');
    return eventually(jobs, (all) => all.length === 2 && all.every(isDecided), 90_000);
  }

  async function finishWithoutRollback(decided: readonly Job[]): Promise<void> {
    for (const { pid, state } of decided)
      if (state === 'pending') await runInNode(`krgadm jobs --keep-files ${pid}`);
    await eventually(jobs, (all) => all.every(({ state }) => state !== 'pending'), 60_000);
    await runInNode('sleep 1; touch /srv/jobs/end');
    await eventually(jobs, (all) => all.length === 0, 60_000);
  }

  test('do not truncate a log to which both append from a remote node', async () => {
    const decided = await startAndLosePower(
      `for name in a b; do krgrun --node n2 --survive ${WRITER} $name >> both 2> /dev/null & done`,
    );
    await finishWithoutRollback(decided);
    expect(await runInNode('ls -A /srv/jobs')).not.toMatch(/\.krg-.*both/);
    expect(decided.map(({ reason }) => reason).join()).toContain('/srv/jobs/both');
  }, 300_000);

  test.each(['--home', '--node n2'])(
    'lose no output of a shared redirection with %s',
    async (placement) => {
      const loop = `for name in a long; do krgrun ${placement} --survive ${WRITER} $name & done`;
      await finishWithoutRollback(await startAndLosePower(`(${loop}; wait) > shared 2> /dev/null &`));
      const lines = (await runInNode('cat /srv/jobs/shared')).split('\n');
      for (const name of ['a', 'long']) {
        // A job that keeps its files repeats the records since its checkpoint.
        const records = [...new Set(lines.filter((line) => line.startsWith(name)))];
        expect(records).toEqual(records.map((_, n) => `${name} ${n + 1 < records.length ? n + 1 : 'end'}`));
        expect(records.length).toBeGreaterThan(1);
      }
    },
    300_000,
  );
});
