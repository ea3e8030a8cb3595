// Tests tasks (JavaScript programs that declare their state and migrate without CRIU) in a cluster of
// rootless agents, run by an ordinary user.
import { spawnSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { expectAllLines } from '../helpers/task-lines';
import { startRootlessCluster, writeReadableFile, type RootlessNode } from '../helpers/rootless-cluster';
import { refusalStderr } from '../helpers/refusal-matchers';
import { nodeStates } from '../helpers/node-states';

const LINES = join(__dirname, '../fixtures/lines.mjs');
const HEAVY = join(__dirname, '../fixtures/tasks/heavy.ts');

let cluster: Awaited<ReturnType<typeof startRootlessCluster>>;
let [n1, n2]: RootlessNode[] = [];

beforeAll(async () => {
  cluster = await startRootlessCluster(2);
  [n1, n2] = cluster.nodes;
}, 120_000);
afterAll(() => cluster.stop());

const eventually = async (description: string, condition: () => Promise<boolean>): Promise<void> => {
  const end = performance.now() + 60_000;
  while (!(await condition())) if (performance.now() > end) throw new Error(`${description}: never`);
};
// Whether a command has connected to the agent. Apart from the standard streams, that connection is the
// command's only socket. Root in a container may not read another user's descriptors, so find runs as the user.
const hasConnected = (pid: number): boolean => {
  const { uid, gid } = statSync(`/proc/${pid}`);
  const query = [`/proc/${pid}/fd`, '-lname', 'socket:*', '!', '-name', '[012]'];
  return spawnSync('find', query, { uid, gid, cwd: '/', encoding: 'utf8' }).stdout !== '';
};
const psColumns = async (pid: number, keys: string): Promise<string> =>
  (await n1!.output('krgps', '--no-headers', '-p', String(pid), '-o', keys)).trim().replace(/ +/g, ' ');
test('migrates a task to another node and back without losing output', async () => {
  const end = join(cluster.directory, 'end-1');
  const task = n1!.spawn('krgrun', '--task', LINES, end);
  await task.waitForOutput(/line 3\n/);
  const pid = task.child.pid!;
  expect(await n1!.output('migrate', String(pid), 'n2')).toBe('');
  expect(await psColumns(pid, 'node,home,nmigs,comm')).toBe('n2 n1 1 lines.mjs');
  expect(JSON.parse(await n1!.output('krgps', '--json'))).toMatchObject([
    { pid: Number(await psColumns(pid, 'pid')), nodeName: 'n2', nmigs: 1 },
  ]);
  expect(await n2!.output('krgps', '-o', 'node=,home=')).toMatch(/^n2 +n1$/);
  const count = task.stdout.split('\n').length;
  await task.waitForOutput(new RegExp(`line ${count + 2}\n`));
  await n1!.output('migrate', String(pid), 'home');
  expect(await psColumns(pid, 'node,nmigs')).toBe('n1 2');
  writeReadableFile(cluster.directory, 'end-1', '');
  expect(await task.result()).toMatchObject({ code: 0, stderr: '' });
  expectAllLines(task.stdout);
});

test('keeps a large state intact across migrations that pre-copy most of the state', async () => {
  const task = n1!.spawn('krgrun', '--task', HEAVY, join(cluster.directory, 'end-heavy'));
  const pid = task.child.pid!;
  await eventually('it runs', async () => (await n1!.run('krgps', '-p', String(pid))).code === 0);
  for (const node of ['n2', 'n1', 'n2']) await n1!.output('migrate', String(pid), node);
  expect(await psColumns(pid, 'node,nmigs')).toBe('n2 3');
  writeReadableFile(cluster.directory, 'end-heavy', '');
  expect(await task.result()).toMatchObject({ code: 0, stdout: 'whole\n', stderr: '' });
});

test('ends krgrun with the signal that killed the remote task, and stops listing the task', async () => {
  const task = n1!.spawn('krgrun', '--node', 'n2', '--task', LINES, join(cluster.directory, 'never'));
  await task.waitForOutput(/line 3\n/);
  expect(await psColumns(task.child.pid!, 'node')).toBe('n2');
  const shownPid = (await n2!.output('krgps', '-o', 'pid=')).trim();
  const waiter = n2!.spawn('krgwait', shownPid);
  await eventually('krgwait asks', () => Promise.resolve(hasConnected(waiter.child.pid!)));
  await n2!.output('krgkill', shownPid);
  expect(await waiter.result()).toMatchObject({ code: 143, stderr: '' });
  expect(await task.result()).toMatchObject({ signal: 'SIGTERM', stderr: '' });
  expect(await n1!.output('krgps', '--no-headers')).toBe('');
  expect(await n1!.output('krgps', '--json')).toBe('[]');
});

test('resumes a checkpointed task after its node dies, with no lost or repeated output', async () => {
  const task = n1!.spawn(
    'krgrun',
    '--node',
    'n2',
    '--checkpoint-every',
    '100ms',
    '--task',
    LINES,
    join(cluster.directory, 'end-3'),
  );
  await task.waitForOutput(/line 9\n/);
  await n2!.stop();
  await eventually('the task is at home', async () => (await psColumns(task.child.pid!, 'node')) === 'n1');
  const count = task.stdout.split('\n').length;
  await task.waitForOutput(new RegExp(`line ${count + 9}\n`));
  writeReadableFile(cluster.directory, 'end-3', '');
  expect(await task.result()).toMatchObject({ code: 0 });
  expectAllLines(task.stdout);
  await n2!.start();
});

test('supports querying and configuring the scheduler', async () => {
  const task = n1!.spawn('krgrun', '--best', '--task', LINES, join(cluster.directory, 'end-4'));
  await task.waitForOutput(/line 3\n/);
  const pid = (await n2!.output('krgps', '-o', 'pid=')).trim();
  // Rootless agents measure the whole machine, so the load of other tests can make the task migrate.
  await eventually('the scheduler has sampled the task', async () =>
    /\(lines\.mjs\) (started on|migrated to) n\d .* ago/.test(await n2!.output('krgadm', 'why', pid)),
  );
  await n2!.output('krgadm', 'scheduler', 'set', 'policy=none');
  expect(await n1!.output('krgadm', 'scheduler', 'show')).toMatch(/policy +none/);
  expect(nodeStates(await n1!.output('krgadm', 'nodes'))).toMatch(/^1:online\n2:online$/);
  writeReadableFile(cluster.directory, 'end-4', '');
  expect(await task.result()).toMatchObject({ code: 0 });
});

test('reports why the process of a task exited before the task started', async () => {
  const preload =
    "if (process.argv[1].endsWith('runner-main.js')) { console.error('no runner today'); process.exit(9); }";
  writeReadableFile(n1!.home, 'fail.cjs', preload);
  const krgrun = join(__dirname, '../../bin/krgrun');
  const command = [`NODE_OPTIONS=--require=${n1!.home}/fail.cjs`, krgrun, '--node', 'n2', '--task', LINES];
  expect(await n1!.run('/usr/bin/env', ...command)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      /n2 cannot accept the task: .*no runner today.*\[task-startup-failed\]/,
    ) as string,
  });
});

test('migrates a task that is listed but has not started yet', async () => {
  const [go, end] = [join(cluster.directory, 'go'), join(cluster.directory, 'end-slow')];
  const preload = `while (process.argv[1].endsWith('runner-main.js') && !require('fs').existsSync('${go}'))
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);`;
  writeReadableFile(n1!.home, 'slow.cjs', preload);
  const options = `NODE_OPTIONS=--require=${n1!.home}/slow.cjs`;
  const task = n1!.spawn(
    '/usr/bin/env',
    options,
    join(__dirname, '../../bin/krgrun'),
    '--home',
    '--task',
    LINES,
    end,
  );
  const pid = String(task.child.pid);
  await eventually('the task is listed', async () => (await n1!.run('krgps', '-p', pid)).code === 0);
  const migration = n1!.spawn('migrate', pid, 'n2');
  await eventually('migrate connects', () =>
    Promise.resolve(migration.hasEnded || hasConnected(migration.child.pid!)),
  );
  await n1!.output('krgps'); // gives the request time to reach the agent
  writeReadableFile(cluster.directory, 'go', '');
  expect(await migration.result()).toMatchObject({ code: 0, stderr: '' });
  writeReadableFile(cluster.directory, 'end-slow', '');
  expect(await task.result()).toMatchObject({ code: 0, stderr: '' });
});

test("runs a task in krgrun's working directory on another node", async () => {
  const source =
    "import { defineTask } from 'krg/task'; export default defineTask({ init: () => ({}), run: async () => process.cwd() });";
  writeReadableFile(n1!.home, 'cwd.mjs', source);
  expect(await n1!.output('krgrun', '--node', 'n2', '--task', 'cwd.mjs')).toBe(n1!.home);
});

test('reports errors in one line', async () => {
  expect(await n1!.run('krgrun', '--task', 'nothing.ts')).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(
      refusalStderr('krgrun', 'task-bundle-failed', 'nothing.ts: no such file'),
    ) as string,
  });
  expect(await n1!.run('krgrun', '--node', 'n7', '--task', LINES)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('n7') as string,
  });
  expect(await n1!.run('migrate', '4242', 'n2')).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('migrate', 'task-not-found', 4242)) as string,
  });
  expect(await n1!.run('krgcapset', '--show')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('is rootless (krgd --user)') as string,
  });
});
