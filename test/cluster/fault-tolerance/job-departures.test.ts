// Tests that a job is protected from the moment at which it leaves its home node, although no undo log covers
// the job's file changes at home. See agent/migration/common/departure-images.ts.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, migrateTo, shimPidOf } from '../../helpers/migration';
import { callAgent } from '../../helpers/node-client';
import { refusalText } from '../../helpers/refusal-matchers';
import type { TestProcess } from '../../helpers/running';

// For each line of input, checks and replaces a file that is closed in between, and echoes the line.
const PROGRAM = `
import os, socket, sys
port = socket.create_server(("127.0.0.1", 0)) if sys.argv[1] == "port" else None
ballast = b"x" * (64 << 20) if sys.argv[1] == "large" else None
foreign = open("/srv/foreign") # belongs to a third user
path, previous = f"/tmp/state-{os.getpid()}", ""
open(path, "w").close()
print(os.getpid(), flush=True)
for line in sys.stdin:
    assert open(path).read() == previous, "the file does not match the memory"
    with open(path, "w") as state: state.write(previous := line)
    print(line, end="", flush=True)`;
const AS_ANNA = ['setpriv', '--reuid=anna', '--regid=anna', '--init-groups'];

let lab: Lab;
const previousFailpoints = process.env.KRG_FAILPOINTS;
const run = (node: string, script: string): Promise<string> =>
  lab.output(node, ['sh', '-c', script], { cwd: '/' });

jest.setTimeout(180_000);

beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1';
  lab = await startLab({ nodes: 2, disks: 'own', latencyMs: 0.5 });
  await run('n1', 'useradd -m anna; install -o daemon -m 644 /dev/null /srv/foreign');
});

afterAll(() => {
  if (previousFailpoints === undefined) delete process.env.KRG_FAILPOINTS;
  else process.env.KRG_FAILPOINTS = previousFailpoints;
});

async function startJob(variant: string): Promise<{ job: TestProcess; pid: number }> {
  const command = ['krgrun', '--home', '--survive', '/usr/bin/python3', '-c', PROGRAM, variant];
  const job = lab.spawn('n1', [...AS_ANNA, ...command], { cwd: '/' });
  const pid = Number((await job.waitForOutput(/^(\d+)\n/))[1]);
  await eventually(
    () => callAgent(lab, 'n1', (agent) => agent.jobs()),
    (reply) => reply.ok && reply.value.jobs.some((one) => one.pid === pid && one.checkpointAgeMs > 0),
    90_000,
  );
  return { job, pid };
}

async function echo(job: TestProcess, line: string): Promise<void> {
  job.stdin.write(`${line}\n`);
  await job.waitForOutput(new RegExp(`^${line}$`, 'm'), 60_000);
}

async function waitUntilImagesRemoved(): Promise<void> {
  await eventually(
    () => run('n1', 'ls -A /run/krg/lib/departures'),
    (names) => names === '',
    60_000,
  );
}

test.each([
  ['its first departure', 'plain', []],
  ['a second departure', 'plain', ['n2', 'n1']],
  ['a second departure with an open port', 'port', ['n2', 'n1']],
])(
  'a job that is lost just after %s keeps its parent, streams and files',
  async (_case, variant, earlierNodes) => {
    const { job, pid } = await startJob(variant);
    for (const node of earlierNodes) await migrateTo(lab, pid, node);
    await echo(job, 'home');
    await run('n2', 'echo fail > /run/krg/failpoints/source-frozen'); // no checkpoint succeeds on n2
    await migrateTo(lab, pid, 'n2');
    await echo(job, 'remote');
    await run('n2', `kill -9 ${shimPidOf(pid, 'monitor')}; rm /run/krg/failpoints/source-frozen`);
    await echo(job, 'restarted');
    job.stdin.end();
    expect(await job.result()).toMatchObject({
      code: 0,
      stdout: `${pid}\nhome\nremote\nrestarted\n`,
      stderr: '',
    });
    expect(await run('n1', 'krgadm log')).toMatch(
      new RegExp(`${pid} .* restarting from the state in which it left`),
    );
    await waitUntilImagesRemoved();
  },
);

test('a job neither leaves nor reaches its home node by post-copy', async () => {
  const { job, pid } = await startJob('plain');
  const tryPostcopy = async (node: string): Promise<string> =>
    (await lab.exec('n1', ['migrate', '--mode', 'postcopy', String(pid), node])).stderr;
  expect(await tryPostcopy('n2')).toMatch(refusalText('mode-unavailable', 'checkpointed in the same freeze'));
  await migrateTo(lab, pid, 'n2');
  expect(await tryPostcopy('n1')).toMatch(refusalText('mode-unavailable', 'all of its memory'));
  job.stdin.end();
  expect((await job.result()).code).toBe(0);
});

test("a job stays at home if its images would exceed the user's quota", async () => {
  const { job, pid } = await startJob('plain');
  const setQuota = (percent: number): Promise<string> =>
    run(
      'n1',
      `sed -i 's/^checkpoint_disk_percent = .*/checkpoint_disk_percent = ${percent}/' /run/krg/krg.toml
      kill -HUP $(pgrep -of '^krgd --config')
      until krgadm log | grep -q 'checkpoint_disk_percent changed from .* to ${percent}$'; do sleep 0.1; done`,
    );
  await setQuota(0);
  const { stderr } = await lab.exec('n1', ['migrate', String(pid), 'n2']);
  await setQuota(10);
  expect(stderr).toMatch(refusalText('checkpoint-too-large'));
  job.stdin.end();
  expect((await job.result()).code).toBe(0);
});

test('a job stays away from a node whose /run is too small for its checkpoints', async () => {
  const { job, pid } = await startJob('large');
  const readKib = async (column: string): Promise<number> =>
    Number(await run('n2', `df -k --output=${column} /run | tail -n 1`));
  const resize = (kib: number): Promise<string> => run('n2', `mount -o remount,size=${kib}k /run`);
  const sizeKib = await readKib('size');
  await resize((await readKib('used')) + 16 * 1024);
  const { stderr } = await lab.exec('n1', ['migrate', String(pid), 'n2']).finally(() => resize(sizeKib));
  expect(stderr).toMatch(refusalText('node-out-of-disk', 'n2', '/run/krg'));
  await echo(job, 'home');
  job.stdin.end();
  expect((await job.result()).code).toBe(0);
});

test('a dump leaks no pipe or file in the agent, at home or on a remote node', async () => {
  const DUMPS = 8; // on each node
  const program = lab.spawn('n1', [...AS_ANNA, 'sh', '-c', 'echo $$; exec cat'], { cwd: '/' });
  const pid = Number((await program.waitForOutput(/^(\d+)\n/))[1]);
  const migrateAndReturn = async (): Promise<void> => {
    for (const node of ['n2', 'n1']) await migrateTo(lab, pid, node);
  };
  // The numbers of sockets and of open files in /proc vary with the node's other processes.
  const count =
    "ls -l /proc/$(pgrep -of '^krgd --config')/fd 2> /dev/null | grep -cvE ' -> (socket:|/proc/)'";
  const countDescriptors = async (node: string): Promise<number> => Number(await run(node, count));
  await migrateAndReturn(); // starts the helpers and connections that later migrations reuse
  const before = { n1: await countDescriptors('n1'), n2: await countDescriptors('n2') };
  for (let dump = 0; dump < DUMPS; dump++) await migrateAndReturn();
  program.stdin.end();
  expect((await program.result()).code).toBe(0);
  for (const [node, baseline] of Object.entries(before))
    await eventually(
      async () => ({ node, growth: (await countDescriptors(node)) - baseline }),
      ({ growth }) => growth < DUMPS / 2,
    );
});

test('a migration that fails just before the dump leaves no CRIU behind', async () => {
  const sleeper = lab.spawn('n1', ['perl', '-e', '$| = 1; $m = "m" x (16 << 20); print "$$\\n"; <STDIN>']);
  const pid = Number((await sleeper.waitForOutput(/^(\d+)\n/))[1]);
  const failpoint = '/run/krg/failpoints/source-frozen';
  await run('n1', `echo pause > ${failpoint}`);
  const migration = lab.exec('n1', ['migrate', '--mode', 'postcopy', String(pid), 'n2'], {
    timeoutMs: 90_000,
  });
  // The source takes its CRIU worker, and then has krg-pages open the memory.
  await run(
    'n1',
    `until [ -e ${failpoint}.reached ]; do sleep 0.1; done; pkill -KILL -x krg-pages; rm ${failpoint}`,
  );
  expect((await migration).code).toBe(1);
  await eventually(
    () => run('n1', 'pgrep -x krg-criu-worker || :'),
    (pids) => pids === '',
    60_000,
  );
  sleeper.stdin.end();
});

// Kills CRIU while the job executes the first system call that CRIU has injected. strace stops CRIU at each
// wait4(2), and the first PTRACE_CONT precedes that call. Returns false if the idle CRIU has timed out before.
// With `killsAgent`, the agent misses CRIU's death, because the agent is stopped before and killed afterward.
async function killCriuInParasite(node: string, pid: number, killsAgent = false): Promise<boolean> {
  const failpoint = '/run/krg/failpoints/source-frozen';
  await run(node, `echo pause > ${failpoint}`);
  const checkpoint = lab.exec('n1', ['checkpoint', String(pid)], { timeoutMs: 90_000 });
  const trace = `until [ -e ${failpoint}.reached ]; do sleep 0.1; done
    criu=$(pgrep -nf '[s]wrk [0-9]') signal=CONT agent=${killsAgent ? "$(pgrep -of '^krgd --config')" : ''}
    strace -e trace=ptrace,wait4 -e inject=wait4:signal=STOP -p "$criu" 2>&1 | while read -r line; do
      rm -f ${failpoint}
      case $line in
        *PTRACE_CONT*) signal=KILL; [ -z "$agent" ] || kill -STOP $agent ;;
        *'stopped by SIGSTOP'*) kill -$signal $criu ;;
        *'killed by'*) echo "$line"; [ -z "$agent" ] || kill -KILL $agent ;;
      esac
    done`;
  const calls = await lab.output(node, ['sh', '-c', trace], { cwd: '/', timeoutMs: 90_000 });
  await checkpoint;
  await run(node, 'until krgadm jobs > /dev/null 2>&1; do sleep 0.1; done');
  return calls.includes('killed by SIGKILL');
}

test.each([
  ['CRIU is', false],
  ['CRIU and the agent are', true],
])(
  'a remote job that crashes because %s killed keeps its parent, streams and files',
  async (_, killsAgent) => {
    const { job, pid } = await startJob('plain');
    await migrateTo(lab, pid, 'n2');
    await waitUntilImagesRemoved();
    await echo(job, 'remote');
    await eventually(() => killCriuInParasite('n2', pid, killsAgent), Boolean, 90_000);
    await echo(job, 'restarted');
    job.stdin.end();
    expect(await job.result()).toMatchObject({ code: 0, stdout: `${pid}\nremote\nrestarted\n`, stderr: '' });
    expect(await run('n2', 'krgadm log')).toMatch(new RegExp(`${pid} \\S+ was killed: CRIU died`));
  },
);

test('a job at home that crashes because CRIU is killed restarts from its checkpoint', async () => {
  const { pid } = await startJob('plain');
  await eventually(() => killCriuInParasite('n1', pid), Boolean, 90_000);
  const log = await eventually(
    () => run('n1', 'krgadm log'),
    (text) => new RegExp(`${pid} .*(and restarted|checkpoints removed)`).test(text),
    90_000,
  );
  expect(log).toMatch(new RegExp(`${pid} \\S+ was lost on n1 .CRIU died.* and restarted`));
  await run('n1', `kill -9 ${pid}`);
});

test('a job at home keeps its checkpoints if CRIU and the agent are killed, and ends after a short manual restart', async () => {
  const { pid } = await startJob('plain');
  const waitForJobLine = (pattern: RegExp): Promise<string> =>
    eventually(
      () => run('n1', `krgadm jobs | grep -A2 -w ${pid} || echo none`),
      (line) => pattern.test(line),
      90_000,
    );
  await eventually(() => killCriuInParasite('n1', pid, true), Boolean, 90_000);
  expect(await waitForJobLine(/^none|lost on/)).toMatch(/pending[^]*lost on n1 .CRIU died/);
  // The job reads the end of its input, and exits before the agent can see the process.
  await run('n1', `restart /run/krg/lib/jobs/*.${pid}/${pid} < /dev/null`);
  await waitForJobLine(/^none/);
});

test('a job restarts if its home node reboots while the remote node is stuck in a dump', async () => {
  const { pid } = await startJob('plain');
  await migrateTo(lab, pid, 'n2');
  await waitUntilImagesRemoved(); // by the first checkpoint on n2
  const failpoint = '/run/krg/failpoints/source-frozen';
  await run('n2', `echo pause > ${failpoint}`);
  lab.spawn('n1', ['migrate', String(pid), 'n1'], { stdin: '' });
  await run('n2', `until [ -e ${failpoint}.reached ]; do sleep 0.1; done`);
  await lab.kill('n1');
  await lab.boot('n1');
  await eventually(
    () => run('n1', 'krgadm log'),
    (log) => new RegExp(`${pid} \\S+ restarted from`).test(log),
    90_000,
  );
});

test('a file server whose record cannot be written is not left running', async () => {
  const records = '/run/krg/state/file-servers';
  await run('n1', `useradd -m bob; mount -t tmpfs -o size=4k full ${records}; echo >${records}/full`);
  try {
    const launch = 'setpriv --reuid=bob --regid=bob --init-groups krgrun --node n2 true';
    expect(await run('n1', `${launch} 2>&1; true`)).toContain('is full');
    expect(await run('n1', 'ps -u bob -o comm=; true')).not.toMatch(/homefs|netproxy/);
  } finally {
    await run('n1', `umount ${records}`);
  }
});
