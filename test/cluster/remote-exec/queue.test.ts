// Tests `krgrun --queue` as an ordinary user, on two nodes that each report 1000 MiB of memory.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, PRINT_NODE } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';

const AS_ANNA = ['setpriv', '--reuid=anna', '--regid=anna', '--init-groups', 'bash', '-c'];
/** Only one such job fits on a node. */
const LARGE = 'krgrun --memory 600M';
const TIMEOUT_MS = 60_000;

let lab: Lab;
const asRoot = (node: string, script: string): Promise<string> =>
  lab.output(node, ['sh', '-c', script], { cwd: '/' });
const asAnna = (script: string): Promise<string> => lab.output('n1', [...AS_ANNA, script], { cwd: '/' });

jest.setTimeout(180_000);

beforeAll(async () => {
  lab = await startLab({ nodes: 2, disks: 'own', latencyMs: 0.5 });
  await asRoot('n1', 'useradd -m anna');
  for (const node of ['n1', 'n2'])
    await asRoot(
      node,
      `sed -E 's/^(Mem[A-Za-z]+:).*/\\1 1024000 kB/' /proc/meminfo >/run/meminfo; mount --bind /run/meminfo /proc/meminfo`,
    );
  await eventually(
    () => asAnna('timeout 2 krgrun --memory 2G true 2>&1; true'),
    (text) => text.includes('queue-memory-impossible'),
    TIMEOUT_MS,
  );
});

interface Job {
  readonly shell: TestProcess;
  readonly pid: number;
}

// The job prints its PID and node, runs `body`, and exits with status 7.
async function submit(krgrun: string, body = 'read -r line'): Promise<Job> {
  const job = `${krgrun} sh -c 'echo "started $$ $(${PRINT_NODE})"; ${body}; exit 7'`;
  const script = `${job} <&0 & echo "pid $!"; wait $!; echo "status $?"`;
  const shell = lab.spawn('n1', [...AS_ANNA, script], { cwd: '/' });
  return { shell, pid: Number((await shell.waitForOutput(/^pid (\d+)\n/m))[1]) };
}

async function waitForStart({ shell, pid }: Job): Promise<string | undefined> {
  return (await shell.waitForOutput(new RegExp(`^started ${pid} (\\w+)\\n`, 'm'), TIMEOUT_MS))[1];
}

async function waitUntilQueued({ pid }: Job, reason: string): Promise<void> {
  await eventually(
    () => asAnna(`krgadm why ${pid}; true`),
    (text) => text.includes(`is queued: waits for ${reason}`),
    TIMEOUT_MS,
  );
}

async function finish({ shell }: Job): Promise<void> {
  shell.stdin.write('\n');
  await shell.waitForOutput(/^status 7$/m, TIMEOUT_MS);
}

async function terminate({ shell, pid }: Job): Promise<void> {
  await asAnna(`kill ${pid}`);
  await shell.waitForOutput(/^status 143$/m, TIMEOUT_MS);
}

test('a job waits for memory across an agent restart, and keeps its PID, streams and status', async () => {
  const [local, remote] = [await submit(`${LARGE} --home`), await submit(`${LARGE} --node n2`)];
  expect([await waitForStart(local), await waitForStart(remote)]).toEqual(['n1', 'n2']);
  const waiting = await submit(LARGE);
  await waitUntilQueued(waiting, '600 MiB of memory');
  expect(await asAnna(`krgps -p ${waiting.pid}`)).toMatch(/queued +Q/);
  expect(await asAnna(`migrate ${waiting.pid} n2 2>&1; true`)).toContain('[job-queued]');
  await asRoot('n1', "kill -9 $(pgrep -o -f '^krgd --config')");
  await waitUntilQueued(waiting, '600 MiB of memory');
  await finish(remote);
  expect(await waitForStart(waiting)).toBe('n2');
  await finish(waiting);
  await finish(local);
});

test('a job waits for a CPU, and can be killed meanwhile', async () => {
  const loops = `trap "kill \\$loops; exit 143" TERM
    for i in 1 2 3; do while :; do :; done & loops="$loops $!"; done; wait`;
  const busy = await submit('krgrun --queue --node n2', loops);
  await waitForStart(busy);
  // A job that still waits for its files holds no CPU, so wait until n2 has measured the loops. The job's
  // reservation alone counts as one runnable thread.
  await eventually(
    () => asAnna(`krgadm why ${busy.pid}; true`),
    (text) => /n2 has [2-9]\.\d runnable/.test(text),
    TIMEOUT_MS,
  );
  const canceled = await submit('krgrun --queue --node n2');
  await waitUntilQueued(canceled, 'a free CPU');
  const waiting = await submit('krgrun --queue --node n2');
  await terminate(canceled);
  await waitUntilQueued(waiting, 'a free CPU');
  await terminate(busy);
  expect(await waitForStart(waiting)).toBe('n2');
  await finish(waiting);
});

test('nested jobs and pipelines finish although their declared memory does not fit together', async () => {
  const large = `${LARGE} --home`;
  expect(await asAnna(`${large} sh -c '${large} echo inner; echo outer'`)).toBe('inner\nouter');
  expect(await asAnna(`${large} seq 100000 | ${large} wc -l`)).toBe('100000');
});

// The promise of a job on n2 counts only in the queue of n2.
test('a job inside a guest waits for memory, also after the guest has migrated', async () => {
  const [onHome, onRemote] = [await submit(`${LARGE} --home`), await submit(`krgrun --node n2 ${LARGE}`)];
  await Promise.all([waitForStart(onHome), waitForStart(onRemote)]);
  const body = `krgrun --memory 2G true; echo "refused $?"; ${LARGE} echo nested & echo "child $!"; wait; read -r line`;
  const guest = await submit('krgrun --node n2', body);
  const [, pid] = await guest.shell.waitForOutput(/^refused 2\nchild (\d+)\n/m, TIMEOUT_MS);
  const nested = { shell: guest.shell, pid: Number(pid) };
  await waitUntilQueued(nested, 'free memory');
  await asAnna(`migrate ${guest.pid} n1`);
  await waitUntilQueued(nested, 'free memory');
  await finish(onHome);
  await guest.shell.waitForOutput(/^nested$/m, TIMEOUT_MS);
  await finish(guest);
  await finish(onRemote);
});

test('krgadm why explains a timed job and a stopped job', async () => {
  const holder = await submit(`${LARGE} --home`);
  await waitForStart(holder);
  const [timed, stopped] = [await submit(`${LARGE} --home --time`), await submit(`${LARGE} --home`)];
  await waitUntilQueued(timed, '600 MiB of memory');
  await waitUntilQueued(stopped, '');
  await asAnna(`kill -STOP ${stopped.pid}`);
  await waitUntilQueued(stopped, 'SIGCONT');
  await asAnna(`kill -CONT ${stopped.pid}`);
  await terminate(stopped);
  await terminate(timed);
  await finish(holder);
});

test.each([
  ['--memory 2G', 'no allowed node can provide more than'],
  ['--memory 500', 'requires a size with a unit'],
  ['--queue --node n9', 'n9'],
])('krgrun %s fails immediately', async (options, message) => {
  const output = await asAnna(`krgrun ${options} true 2>&1; echo "status $?"`);
  expect(output).toContain(message);
  expect(output).toMatch(/status 2$/);
});

test('krgadm nproc counts the CPUs of all nodes', async () => {
  const cpus = Number(await asRoot('n1', 'nproc')) + Number(await asRoot('n2', 'nproc'));
  expect(await asAnna('krgadm nproc')).toBe(String(cpus));
});

test('a drained home node starts its queued jobs elsewhere', async () => {
  await asRoot('n1', 'krgadm nodes drain');
  const job = await submit('krgrun --queue');
  expect(await waitForStart(job)).toBe('n2');
  await finish(job);
  expect(await asAnna(`krgrun --queue --home ${PRINT_NODE}`)).toBe('n1');
});
