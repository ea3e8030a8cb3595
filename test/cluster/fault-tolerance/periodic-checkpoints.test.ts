// Tests the periodic checkpoints of a job (a program that krg restarts after a failure). A checkpoint that
// fails must harm neither the program nor the earlier checkpoints. With the setting `survive.after`, a
// program that has used enough CPU time becomes a job automatically.
import { readdirSync } from 'node:fs';
import { ATTACKER, setprivFor } from '../../helpers/attacker';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import { refusalText } from '../../helpers/refusal-matchers';
import type { TestProcess } from '../../helpers/running';

const previousFailpoints = process.env.KRG_FAILPOINTS;
const FIND_AGENT = "pgrep -of '^krgd --config'";
// `krgadm` fails while no agent is running, so this script retries until the new agent answers.
const WAIT_FOR_AGENT = 'until krgadm jobs > /dev/null 2>&1; do sleep 0.1; done';
let lab: Lab;

/** Returns a shell script that replaces one line of krg.toml and makes the agent reload the file. */
const changeSettingScript = (before: string, after: string): string =>
  `sed -i 's/^${before}$/${after}/' /run/krg/krg.toml; kill -HUP $(${FIND_AGENT})`;
const runInNode = (script: string): Promise<string> => lab.output('n1', ['sh', '-c', script], { cwd: '/' });

interface Job {
  readonly pid: number;
  readonly checkpointAgeMs: number;
  readonly command: string;
  readonly reason: string;
}

async function waitForJob(
  keyword: string,
  predicate: (job: Job | undefined) => boolean,
): Promise<Job | undefined> {
  const find = async (): Promise<Job | undefined> =>
    (JSON.parse(await runInNode('krgadm jobs --json')) as Job[]).find(({ command }) =>
      command.includes(keyword),
    );
  return eventually(find, predicate, 60_000);
}

/** Returns the directory names of a job's complete checkpoints. */
function listCheckpoints(pid: number): string[] {
  const jobs = `/run/krglab-${lab.name}/n1/kept/krg/jobs`;
  const jobDirectory = readdirSync(jobs).find((name) => name.endsWith(`.${pid}`)) ?? '';
  return readdirSync(`${jobs}/${jobDirectory}/${pid}`)
    .filter((name) => name.startsWith('v')) // others are being written or removed
    .sort();
}

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1'; // the lab's agents inherit the variable
  lab = await startLab({ nodes: 1 });
  await runInNode(changeSettingScript('interval = "auto"', 'interval = "1s"'));
  await runInNode(changeSettingScript('after = "never"', 'after = "3s"'));
}, 60_000);

afterAll(async () => {
  await lab.stop();
  if (previousFailpoints === undefined) delete process.env.KRG_FAILPOINTS;
  else process.env.KRG_FAILPOINTS = previousFailpoints;
});

test('keeps two complete checkpoints, and survives a checkpoint that fails or kills the agent', async () => {
  const script = 'for i in $(seq 1000); do echo $i; sleep 0.1; done';
  const user = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
  const command = [...user, 'krgrun', '--home', '--survive', 'bash', '-c', script];
  const run = lab.spawn('n1', command, { stdin: '', cwd: '/' });
  const job = await waitForJob('seq 1000', (found) => (found?.checkpointAgeMs ?? 0) > 0);
  const pid = job?.pid ?? 0;
  await eventually(
    () => Promise.resolve(listCheckpoints(pid).join()),
    (names) => /^v(\d+),v(?!1$)\d+$/.test(names),
  );
  await runInNode('echo CRIU_FAULT=1 > /run/krg/failpoints/criu-dump');
  await waitForJob('seq 1000', (found) => refusalText('criu-dump-failed').test(found?.reason ?? ''));
  const before = listCheckpoints(pid);
  expect(before).toHaveLength(2);
  await runInNode(changeSettingScript('checkpoint_disk_percent = 10', 'checkpoint_disk_percent = 0'));
  await waitForJob('seq 1000', (found) => /limits\.checkpoint_disk_percent/.test(found?.reason ?? ''));
  expect(listCheckpoints(pid)).toEqual(before.slice(1)); // a job always keeps its latest checkpoint
  // Remove the failpoint only now. If it were removed earlier, another checkpoint might succeed before the
  // agent had loaded the zero disk quota.
  await runInNode(
    `rm /run/krg/failpoints/criu-dump; ${changeSettingScript('checkpoint_disk_percent = 0', 'checkpoint_disk_percent = 10')}`,
  );
  const agent = await runInNode(FIND_AGENT);
  await runInNode('echo exit > /run/krg/failpoints/source-frozen');
  await eventually(
    () => runInNode(`${FIND_AGENT} || :`),
    (now) => now !== agent,
    60_000, // failed checkpoints are retried with backoff
  );
  await runInNode(`rm /run/krg/failpoints/source-frozen; ${WAIT_FOR_AGENT}`);
  await waitForJob('seq 1000', (found) => found?.reason === '' && found.checkpointAgeMs > 0);
  await eventually(
    () => Promise.resolve(listCheckpoints(pid).join()),
    (names) => names !== before.join(),
  );
  const printed = run.stdout.trim().split('\n').map(Number);
  expect(printed).toEqual(printed.map((_, index) => index + 1));
  await runInNode(`kill ${pid}`);
  await waitForJob('seq 1000', (found) => found === undefined);
  await eventually(
    () => runInNode('ls /run/krg/lib/jobs'),
    (names) => names === 'node.json',
  );
}, 120_000);

describe("a due checkpoint of a user's job", () => {
  const [DUE, ADMITTED] = [
    '/run/krg/failpoints/job-checkpoint-due',
    '/run/krg/failpoints/checkpoint-admitted',
  ];
  let run: TestProcess;
  let pid: number;

  beforeEach(async () => {
    await runInNode(`echo pause | tee ${DUE} ${ADMITTED}`);
    const script = 'krgcapset --pid $$ -e +SURVIVE; echo $$; read -r line; eval "$line"';
    run = lab.spawn('n1', [...setprivFor(ATTACKER), 'bash', '-c', script], { cwd: '/' });
    pid = Number((await run.waitForOutput(/^\d+$/m))[0]);
    await runInNode(`until [ -e ${DUE}.reached ]; do sleep 0.1; done`);
  });

  afterEach(async () => {
    await runInNode(`kill -9 ${pid}; rm -f ${DUE}* ${ADMITTED}*`);
    await waitForJob('', (job) => job === undefined);
  });

  async function resumeCheckpoint(): Promise<string> {
    await runInNode(`rm ${DUE}`);
    const readOutcome = async (): Promise<string> =>
      (await runInNode(`[ ! -e ${ADMITTED}.reached ] || echo admitted`)) ||
      ((await waitForJob('', () => true))?.reason ?? 'job removed');
    return eventually(readOutcome, Boolean);
  }

  test("does not dump a later holder of the job's PID", async () => {
    run.stdin.end();
    await run.result();
    await runInNode(`until echo ${pid - 1} >/proc/sys/kernel/ns_last_pid
      setsid ${setprivFor(ATTACKER + 1).join(' ')} sleep 600 >/dev/null 2>&1 & [ $! = ${pid} ]; do kill $!; done
      until grep -qx sleep /proc/${pid}/comm; do :; done`);
    expect(await resumeCheckpoint()).not.toBe('admitted');
  });

  test('does not dump the job after it has left its capability cgroup and become root', async () => {
    const setpriv = `/var/tmp/setpriv-${lab.name}`;
    await runInNode(`install -m 4755 /usr/bin/setpriv ${setpriv}
      echo ${pid} >$(findmnt -nfo TARGET -t cgroup2)$(sed -n 's/^0:://p' /proc/self/cgroup)/cgroup.procs`);
    run.stdin.write(
      `exec ${setpriv} --reuid 0 --regid 0 --clear-groups sh -c 'rm ${setpriv}; echo root; read line'\n`,
    );
    await run.waitForOutput(/^root$/m);
    expect(await resumeCheckpoint()).toMatch(refusalText('elevated-program'));
  });
});

test('checkpoints a program automatically once it has used the CPU time set by survive.after', async () => {
  const script = 'while :; do : busy; done';
  const run = lab.spawn('n1', ['krgrun', '--home', 'bash', '-c', script], { stdin: '' });
  const job = await waitForJob(': busy', (found) => (found?.checkpointAgeMs ?? 0) > 0);
  expect(await runInNode('krgadm log')).toMatch(
    new RegExp(`${job?.pid ?? 0} \\(bash\\) has used [\\d.]+ s of CPU time: periodic checkpoints enabled`),
  );
  expect(await runInNode(`krgps --no-headers -p ${job?.pid ?? 0} -o ckpt,comm`)).toMatch(/^ *\d+s bash$/);
  await runInNode(`kill ${job?.pid ?? 0}`);
  await run.result();
}, 90_000);
