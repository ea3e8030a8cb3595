// Tests `krgadm history` and `krgrun --time` as ordinary users, and the fair share that the history feeds.
import type { JobSummary, UserTotals } from '../../../cli/format/history-table';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually } from '../../helpers/migration';
import { waitUntilConnected } from '../../helpers/node-client';
import type { TestProcess } from '../../helpers/running';

const TIMEOUT_MS = 60_000;
const AGENT = "$(pgrep -o -f '^krgd --config')";
/** Uses one second of CPU time, however busy the machine is. */
const BURN = `perl -e 'until ((times)[0] + (times)[1] >= 1) { 1 for 1..100000 }'`;

let lab: Lab;
const asUser = (user: string): string[] => [
  'setpriv',
  `--reuid=${user}`,
  `--regid=${user}`,
  '--init-groups',
  'bash',
  '-c',
];
const run = (user: string, script: string, node = 'n1'): Promise<string> =>
  lab.output(node, [...asUser(user), script], { cwd: '/' });

jest.setTimeout(180_000);

beforeAll(async () => {
  lab = await startLab({ nodes: 2, disks: 'own', balance: false });
  for (const node of ['n1', 'n2']) await run('root', 'useradd -mu 2001 anna; useradd -mu 2002 bert', node);
});

async function history(filter: string, count = 1, user = 'anna'): Promise<JobSummary[]> {
  const list = async (): Promise<JobSummary[]> =>
    JSON.parse((await run(user, `krgadm history --json ${filter}; true`, 'n2')) || '[]') as JobSummary[];
  return eventually(list, (jobs) => jobs.length >= count, TIMEOUT_MS);
}

// Runs a script that prints a PID first, and returns the record of that PID.
async function recordOf(script: string): Promise<JobSummary | undefined> {
  return (await history((await run('anna', `${script}; true`)).split('\n')[0] ?? ''))[0];
}

async function awaitOnDisk(text: string): Promise<void> {
  await eventually(
    () => run('root', 'cat /run/krg/lib/job-history.jsonl'),
    (lines) => lines.includes(text),
    TIMEOUT_MS,
  );
}

function expectCpuSeconds(cpuMs: number | null | undefined, seconds: number): void {
  expect(cpuMs).toBeGreaterThan(seconds * 950);
  expect(cpuMs).toBeLessThan(seconds * 1000 + 900); // below the time of one more burner
}

test('records the status of very short jobs, at home and remote, and filters them', async () => {
  await run('bert', `for n in 1 2; do for s in 0 3; do krgrun --node n$n sh -c "exit $s"; done; done; true`);
  await run('bert', `krgrun --queue --home sh -c 'kill $$'; true`);
  const jobs = await history('--user bert', 5, 'bert');
  expect(
    jobs.map((job) => `${job.nodes.join()} ${job.exitCode} ${job.signal} ${job.arguments}`).sort(),
  ).toEqual([
    'n1 0 null -c exit 0',
    'n1 3 null -c exit 3',
    'n1 null 15 -c kill $$',
    'n2 0 null -c exit 0',
    'n2 3 null -c exit 3',
  ]);
  expect(jobs.filter(({ cpuMs }) => cpuMs === null)).toEqual([]);
  expect(await history('--user bert --failed --node n2')).toMatchObject([{ exitCode: 3, arguments: '' }]);
  const totals = JSON.parse(await run('anna', 'krgadm history --totals --json -u bert')) as UserTotals[];
  expect(totals).toMatchObject([{ user: 'bert', jobs: 5, failed: 3 }]);
  expect(await run('bert', 'krgadm history -n 1')).toMatch(/^ +PID USER +ENDED .*\n *\d+ bert .* sh -c /);
});

test('adds up the CPU time of a job that migrates twice, including its exited children', async () => {
  const steps = `echo $$; for i in 1 2 3; do ${BURN}; echo "done $i"; read -r line; done; exit 4`;
  const job = lab.spawn('n1', [...asUser('anna'), 'krgrun --time --home sh -c "$0" 2>&1', steps], {
    cwd: '/',
  });
  const [, pid = ''] = await job.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  for (const [index, target] of ['n2', 'home', undefined].entries()) {
    await job.waitForOutput(new RegExp(`done ${index + 1}`), TIMEOUT_MS);
    if (target !== undefined) await run('anna', `migrate ${pid} ${target}`);
    job.stdin.write('\n');
  }
  const { code, stdout } = await job.result();
  const [, user, system] = /^user +([\d.]+) s\nsys +([\d.]+) s\npeak .*\nnodes n1,n2$/m.exec(stdout) ?? [];
  expect(code).toBe(4);
  expectCpuSeconds(1000 * (Number(user) + Number(system)), 3);
  const [record] = await history(pid);
  expect(record).toMatchObject({ user: 'anna', command: 'sh', exitCode: 4, nodes: ['n1', 'n2'] });
  expectCpuSeconds(record?.cpuMs, 3);
});

test('counts a nested job in the totals of --time, but only once in the history', async () => {
  const output = await run(
    'anna',
    `krgrun --time --home bash -c "echo \\$\\$; krgrun --node n2 ${BURN}; true" 2>&1`,
  );
  const [, pid = '', user, system] = /^(\d+)\n[^]*user +([\d.]+) s\nsys +([\d.]+) s/.exec(output) ?? [];
  expectCpuSeconds(1000 * (Number(user) + Number(system)), 1);
  expect((await history(pid))[0]?.cpuMs).toBeLessThan(900);
  expectCpuSeconds((await history('--command perl'))[0]?.cpuMs, 1);
});

test('records a tree that was migrated without krgrun, with its peak memory at home', async () => {
  const script = `$| = 1; $_ = "x"; $_ x= 50e6; undef $_; 1 until (times)[0] + (times)[1] >= 1; print "$$\\n"; <STDIN>; exit 5`;
  const job = lab.spawn('n1', [...asUser('anna'), 'perl -e "$0"; exit', script], { cwd: '/' });
  const [, pid = ''] = await job.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  await run('anna', `migrate ${pid} n2`);
  job.stdin.write('\n');
  const [record] = await history(pid);
  expect(record).toMatchObject({ command: 'perl', exitCode: 5, nodes: ['n1', 'n2'] });
  expect(record?.peakBytes).toBeGreaterThan(45e6);
  expectCpuSeconds(record?.cpuMs, 1);
});

test('reports a peak that a remote job reaches just before its exit', async () => {
  const script = 'sleep 2; $_ = "x"; $_ x= 60e6; kill 9, $$';
  const output = await run('anna', `krgrun --time --node n2 perl -e '${script}' 2>&1; true`);
  expect(Number(/^peak +([\d.]+) MiB/m.exec(output)?.[1])).toBeGreaterThan(55);
});

test('marks the status as unknown if a job ends while no agent runs', async () => {
  const job = lab.spawn('n1', [...asUser('anna'), `krgrun --home sh -c 'echo $$; read -r line'; exit`], {
    cwd: '/',
  });
  const [, pid = ''] = await job.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  await run('root', `kill -STOP ${AGENT}`);
  job.stdin.write('\n');
  await job.result();
  await run('root', `kill -9 ${AGENT}`);
  expect(await history(pid)).toMatchObject([{ exitCode: null, signal: null, endedMs: null }]);
});

test('survives a power loss', async () => {
  const record = await recordOf(`krgrun --home sh -c 'echo $$; exit 9'`);
  await awaitOnDisk('exit 9');
  await lab.kill('n1');
  await lab.boot('n1');
  expect(await history(String(record?.pid))).toEqual([record]);
});

// Frees n1's CPU while a backlog of anna waits on n1, and one job of bert on n2. Returns the jobs of anna that
// have overtaken bert's job. `round` counts the calls, starting at 1.
async function competeForCpu(round: number): Promise<JobSummary[]> {
  const start = (user: string, node: string, script: string): TestProcess =>
    lab.spawn(node, [...asUser(user), script], { cwd: '/' });
  const holder = start('root', 'n1', `krgrun --queue --home sh -c 'echo $$; while :; do :; done'`);
  const [, holderPid = ''] = await holder.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  await waitUntilConnected(lab, ['n1', 'n2']); // otherwise n1 may not learn of bert's job in time
  const backlog = start('anna', 'n1', 'for i in $(seq 20); do krgrun --queue --home true & done; wait');
  const single = start('bert', 'n2', 'krgrun --queue --node n1 uname & echo $!; wait');
  const [, singlePid = ''] = await single.waitForOutput(/^(\d+)\n/, TIMEOUT_MS);
  await eventually(
    () => run('bert', `krgadm why ${singlePid}; true`, 'n2'),
    (text) => text.includes('waits for a free CPU') || single.stdout.includes('Linux'),
    TIMEOUT_MS,
  );
  await eventually(
    async () => JSON.parse(await run('anna', 'krgadm nodes --json')) as { queuedJobs: number }[],
    (nodes) => nodes.every(({ queuedJobs }) => queuedJobs > 0) || single.stdout.includes('Linux'),
    TIMEOUT_MS,
  );
  const freedMs = Date.now();
  await run('root', `kill ${holderPid}`);
  await Promise.all([holder, backlog, single].map((shell) => shell.result()));
  const [{ startedMs: singleMs = Infinity } = {}] = await history(singlePid);
  const others = await history('--user anna --command true -n 1000', 20 * round);
  return others.filter(({ startedMs }) => startedMs > freedMs && startedMs < singleMs);
}

async function countSuspicions(): Promise<string> {
  const script = 'grep -c "is suspected: .* probe" /run/krg/krgd.log; true';
  return (await Promise.all(['n1', 'n2'].map((node) => run('root', script, node)))).join();
}

test("a user's backlog yields the next free CPU to a user of another home, also after an agent restart", async () => {
  const { pid: burner = 0 } = (await recordOf(`krgrun --home bash -c "echo \\$\\$; ${BURN}"`)) ?? {};
  await awaitOnDisk(`"pid":${burner},`);
  await run('root', `kill -9 ${AGENT}`);
  // A busy machine can delay an agent's ack. No job starts on a suspected node, so such a round proves nothing.
  for (let round = 1; ; round++) {
    const suspicions = await countSuspicions();
    const overtakers = await competeForCpu(round);
    if (overtakers.length === 0 || (await countSuspicions()) === suspicions)
      return expect(overtakers).toEqual([]);
  }
});

test.each(['--since soon', '--node n9', '--user nobody-at-all', '-n 0', 'x'])(
  'rejects %s',
  async (option) => {
    expect(await run('anna', `krgadm history ${option} 2>&1; echo "status $?"`)).toMatch(
      /^krgadm: .*\n(.*\n)*status 2$/,
    );
  },
);
