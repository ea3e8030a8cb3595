// Tests tasks (JavaScript programs that declare their state and migrate without CRIU) in a mixed cluster. n1
// and n2 run root agents. n3 is a laptop with a rootless agent, whose owner is the user "nobody" on the other
// nodes. The owner controls that agent and can make it send anything, so the cluster must allow the agent
// only what the owner could do directly.
import { chmodSync, chownSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, scratchDirectory } from '../../helpers/migration';
import { watchOnce } from '../../helpers/node-client';
import type { CommandResult, TestProcess } from '../../helpers/running';
import { expectAllLines } from '../../helpers/task-lines';
import { refusalStderr, refusalText } from '../../helpers/refusal-matchers';
import { nodeStates } from '../../helpers/node-states';
import { waitForTaskMigrations } from '../../helpers/task-runners';
import { createJoinCommand, parseJoinCommand, runJoin, type JoinCommand } from '../../helpers/join-command';

const LINES = join(__dirname, '../../fixtures/lines.mjs');
const BUSY = join(__dirname, '../../fixtures/busy-task.mjs');
// Alice owns the laptop. These are her user ID on n1 and n2 ("nobody"), her user ID on the laptop (which has
// its own accounts), and another user's ID.
const [ALICE, AT_LAPTOP, BOB] = [65534, 51000, 51001];
const scratch = scratchDirectory();
const home = join(scratch.path, 'alice');
const as = (uid: number): string[] => [
  'setpriv',
  '--reuid',
  String(uid),
  '--regid',
  String(uid),
  '--clear-groups',
];
let lab: Lab;
let laptop: TestProcess;

const atLaptop = (...argv: string[]): [string, string[], object] => [
  'n3',
  [...as(AT_LAPTOP), 'env', `HOME=${home}`, ...argv],
  { cwd: '/' },
];
const runOnLaptop = (...argv: string[]): Promise<CommandResult> => lab.exec(...atLaptop(...argv));

function joinOnLaptop({ argv, token }: JoinCommand, ...options: string[]): Promise<CommandResult> {
  const [node, command, execOptions] = atLaptop(...argv, ...options, '--name', 'laptop');
  return lab.exec(node, command, { ...execOptions, stdin: token });
}

beforeAll(async () => {
  chmodSync(scratch.path, 0o755);
  mkdirSync(home, { mode: 0o700 });
  chownSync(home, AT_LAPTOP, AT_LAPTOP);
  lab = await startLab({ nodes: 3, bare: true, scratch: 'everywhere' });
  const initOutput = await lab.output('n1', ['krgadm', 'init', '--users', '*']);
  const nodeJoinCommand = parseJoinCommand(initOutput);
  await runJoin(lab, 'n2', nodeJoinCommand);
  const machine = await joinOnLaptop(nodeJoinCommand, '--user');
  expect(machine).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(refusalText('token-not-for-rootless')) as string,
  });
  const userJoinCommand = await createJoinCommand(lab, 'n1', '--user', 'nobody');
  expect(
    await lab.exec(
      'n3',
      userJoinCommand.argv.filter((word) => word !== '--user'),
      { stdin: userJoinCommand.token },
    ),
  ).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(refusalText('token-for-rootless', ALICE)) as string,
  });
  expect(await joinOnLaptop(userJoinCommand)).toMatchObject({ code: 0, stderr: '' });
  laptop = lab.spawn(...atLaptop('krgd', '--user'));
  for (const node of ['n1', 'n2'])
    await eventually(
      () => lab.output(node, ['krgadm', 'nodes', '--long']),
      (output) => /3 +laptop +\S+ +tasks +\d/.test(output),
      60_000,
    );
  await eventually(
    () => runOnLaptop('krgadm', 'nodes'),
    ({ stdout }) => nodeStates(stdout) === '1:online\n2:online\n3:online',
    60_000,
  );
  // Turn off balancing, so that tasks stay where the tests put them.
  await lab.output('n1', ['krgadm', 'cluster', 'stop', '--stay']);
  expect(await runOnLaptop('krgadm', 'cluster', 'stop', '--stay')).toMatchObject({ code: 0 });
}, 180_000);
afterAll(async () => {
  laptop.kill();
  await lab.stop();
  scratch.remove();
});

interface Task {
  readonly run: TestProcess;
  readonly pid: number;
  end(): Promise<CommandResult>;
}

/**
 * Starts a task on `node` that prints numbered lines until `end` is called. The returned `pid` is the cluster
 * PID that krgps shows.
 */
async function start(node: 'n1' | 'n3', name: string, uid = ALICE): Promise<Task> {
  const command = ['sh', '-c', 'exec krgrun --task "$@"', 'sh', LINES, join(scratch.path, name)];
  const run =
    node === 'n3'
      ? lab.spawn(...atLaptop(...command))
      : lab.spawn(node, [...as(uid), ...command], { cwd: '/' });
  await run.waitForOutput(/line 3\n/);
  const pid = await eventually(
    async () =>
      Number(
        (await lab.output('n1', ['krgps', '-o', 'pid=,args=']))
          .split('\n')
          .find((row) => row.includes(join(scratch.path, name)) && row.includes('krgrun --task'))
          ?.trim()
          .split(' ')[0] ?? 0,
      ),
    (found) => found > 0,
  );
  return { run, pid, end: () => (writeFileSync(join(scratch.path, name), ''), run.result()) };
}

// Retries while krgps fails, because krgps omits a task whose home node does not reply in time.
async function locationsOf(pid: number): Promise<string[]> {
  const argv = ['krgps', '-p', String(pid), '-o', 'node='];
  const results = await eventually(
    () => Promise.all([lab.exec('n1', argv), lab.exec('n2', argv), runOnLaptop(...argv)]),
    (all) => all.every(({ code }) => code === 0),
  );
  return results.map(({ stdout }) => stdout.trim());
}
/** Waits until a client of the Watch RPC on n1 sees the process on the node with the given ID. */
const waitUntilWatchedOn = async (pid: number, node: number): Promise<unknown> =>
  eventually(
    () => watchOnce(lab, 'n1'),
    ({ processes }) => processes.some((process) => process.pid === pid && process.node === node),
  );
const onAll = (node: string): string[] => [node, node, node];

const waitForProgress = async (run: TestProcess): Promise<unknown> =>
  run.waitForOutput(new RegExp(`line ${run.stdout.split('\n').length + 2}\n`));

test('migrates a task from a root agent to the laptop and back, and shows its location on all nodes', async () => {
  const { run, pid, end } = await start('n1', 'there-and-back');
  expect(await lab.exec('n2', [...as(ALICE), 'migrate', String(pid), 'laptop'], { cwd: '/' })).toMatchObject({
    code: 0,
    stderr: '',
  });
  expect(await locationsOf(pid)).toEqual(onAll('laptop'));
  await waitUntilWatchedOn(pid, 3);
  await waitForProgress(run);
  expect(await runOnLaptop('migrate', String(pid), 'n2')).toMatchObject({ code: 0, stderr: '' });
  expect(await locationsOf(pid)).toEqual(onAll('n2'));
  await waitForProgress(run);
  const done = await end();
  expect(done).toMatchObject({ code: 0 });
  expectAllLines(done.stdout);
  expect(done.stdout).toContain(`user ${ALICE}`);
});

test("runs a laptop task under its owner's cluster user ID, and lets any node migrate it or send it home", async () => {
  const { run, pid, end } = await start('n3', 'from-the-laptop');
  expect(await locationsOf(pid)).toEqual(onAll('laptop'));
  await waitUntilWatchedOn(pid, 3);
  expect(await lab.output('n2', ['krgps', '-p', String(pid), '-o', 'home=,uid='])).toMatch(
    new RegExp(`^ *laptop +${ALICE}$`),
  );
  expect(await lab.exec('n1', [...as(ALICE), 'migrate', String(pid), 'n2'], { cwd: '/' })).toMatchObject({
    code: 0,
    stderr: '',
  });
  expect(await locationsOf(pid)).toEqual(onAll('n2'));
  await waitForProgress(run);
  for (const explain of [
    (): Promise<CommandResult> => lab.exec('n1', ['krgadm', 'why', String(pid)]),
    (): Promise<CommandResult> => runOnLaptop('krgadm', 'why', String(pid)),
  ])
    // Poll until n2 has sampled the task.
    await eventually(explain, ({ stdout }) => /\(lines\.mjs\) migrated to n2 .* ago/.test(stdout));
  const uids = 'stat -c %u $(pgrep -f "[r]unner-main.js" | sed "s,^,/proc/,")';
  // Poll, because the runner process of an earlier task may still be exiting.
  await eventually(
    () => lab.exec('n2', ['sh', '-c', uids]),
    ({ stdout }) => stdout === `${ALICE}\n`,
  );
  expect(await runOnLaptop('migrate', String(pid), 'home')).toMatchObject({ code: 0, stderr: '' });
  const done = await end();
  expect(done).toMatchObject({ code: 0 });
  expectAllLines(done.stdout);
  expect(done.stdout).toContain(`user ${AT_LAPTOP}`);
});

test("lets users signal their own tasks from either kind of node, but not other users' tasks", async () => {
  const [aliceTask, bobTask] = [await start('n3', 'hers'), await start('n1', 'his', BOB)];
  expect(await lab.exec('n1', [...as(BOB), 'krgkill', String(aliceTask.pid)], { cwd: '/' })).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Operation not permitted') as string,
  });
  expect(
    await lab.exec('n1', [...as(BOB), 'migrate', String(aliceTask.pid), 'n2'], { cwd: '/' }),
  ).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Operation not permitted') as string,
  });
  expect(await runOnLaptop('krgkill', String(bobTask.pid))).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Operation not permitted') as string,
  });
  expect(await runOnLaptop('migrate', String(bobTask.pid), 'n2')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Operation not permitted') as string,
  });
  expect(
    await lab.exec('n1', [...as(BOB), 'migrate', String(bobTask.pid), 'laptop'], { cwd: '/' }),
  ).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`runs only tasks of user ${ALICE}`) as string,
  });
  expect(await lab.exec('n1', [...as(BOB), 'krgwait', String(aliceTask.pid)], { cwd: '/' })).toMatchObject({
    stderr: expect.stringContaining('Operation not permitted') as string,
  });
  const waiter = lab.spawn(
    'n1',
    [...as(ALICE), 'sh', '-c', 'echo $$; exec krgwait "$@"', 'sh', String(aliceTask.pid)],
    { cwd: '/', stdin: '' },
  );
  const [, waiterPid = ''] = await waiter.waitForOutput(/(\d+)\n/);
  await eventually(
    () => lab.output('n1', ['sh', '-c', `ls -l /proc/${waiterPid}/fd`]),
    (files) => /([3-9]|\d\d) -> socket:/.test(files),
  );
  expect(await lab.exec('n2', [...as(ALICE), 'krgkill', String(aliceTask.pid)], { cwd: '/' })).toMatchObject({
    code: 0,
    stderr: '',
  });
  expect(await aliceTask.run.result()).toMatchObject({ code: 143 });
  expect(await waiter.result()).toMatchObject({ code: 143, stderr: '' });
  const another = await start('n1', 'another');
  expect(await runOnLaptop('krgkill', String(another.pid))).toMatchObject({ code: 0, stderr: '' });
  expect(await another.run.result()).toMatchObject({ code: 143 });
  expect(await bobTask.end()).toMatchObject({ code: 0 });
});

test('balances tasks from an overloaded laptop to the other nodes, which can drain them again', async () => {
  const file = join(scratch.path, 'busy');
  const started = [...Array.from({ length: 5 }, () => '--home'), '--best'].map((placement) =>
    lab.spawn(...atLaptop('krgrun', placement, '--task', BUSY, file)),
  );
  for (const run of started) await run.waitForOutput(/started\n/);
  const locations = async (): Promise<string[]> =>
    (await lab.output('n1', ['krgps', '-o', 'node=,args=']))
      .split('\n')
      .filter((row) => row.includes(`busy-task.mjs ${file}`))
      .map((row) => row.trim().split(' ')[0] ?? '');
  expect(await runOnLaptop('krgadm', 'cluster', 'start')).toMatchObject({ code: 0 });
  await eventually(locations, (nodes) => nodes.filter((node) => node !== 'laptop').length >= 2, 60_000);
  expect(await runOnLaptop('krgadm', 'cluster', 'stop', '--stay')).toMatchObject({ code: 0 });
  await waitForTaskMigrations(lab, ['n1', 'n2', 'n3'], started.length);
  await lab.output('n1', ['krgadm', 'nodes', 'expel', 'n1']); // n1 asks the tasks' home node to migrate them
  expect(await locations()).not.toContain('n1');
  writeFileSync(file, '');
  for (const run of started) expect(await run.result()).toMatchObject({ code: 0 });
}, 120_000);

/** Runs `action` while a sed script has changed the accounts of n2. */
async function withEditedAccounts(script: string, action: () => Promise<void>): Promise<void> {
  const files = ['/etc/passwd', '/etc/group', '/etc/nsswitch.conf'];
  await lab.output('n2', ['sed', '-i.original', script, ...files]);
  try {
    await action();
  } finally {
    for (const file of files) await lab.output('n2', ['mv', `${file}.original`, file]);
  }
}

test('keeps a task from the laptop if the task has a primary group that its owner lacks', async () => {
  const asGroup = ['setpriv', '--reuid', String(ALICE), '--regid', '1600', '--clear-groups'];
  const argv = [...asGroup, 'krgrun', '--node', 'laptop', '--task', LINES, '/'];
  expect((await lab.exec('n2', argv, { cwd: '/' })).stderr).toMatch(
    /has group 1600.*\[task-user-not-accepted]/,
  );
});

test("separates the laptop's owner from another user who has the owner's UID on a node", async () => {
  const finished = join(scratch.path, 'finished');
  writeFileSync(finished, '');
  const task = ['--task', LINES, finished];
  const asCarol = (...argv: string[]): Promise<CommandResult> =>
    lab.exec('n2', [...as(ALICE), ...argv], { cwd: '/' });
  const aliceTask = await start('n3', 'not-for-carol');
  await withEditedAccounts('s/^nobody:/carol:/', async () => {
    const sleep = lab.spawn('n2', [...as(ALICE), 'sh', '-c', 'echo $$; read line'], { cwd: '/' });
    const [, carolPid = ''] = await sleep.waitForOutput(/(\d+)\n/);
    const attempts = [
      await runOnLaptop('krgrun', '--node', 'n2', ...task),
      await runOnLaptop('krgkill', carolPid),
      await asCarol('krgrun', '--node', 'laptop', ...task),
      await asCarol('krgkill', String(aliceTask.pid)),
    ];
    expect(attempts.map(({ stderr }) => stderr)).toEqual([
      expect.stringContaining('[task-uid-mismatch]'),
      expect.stringContaining('[uid-mismatch]'),
      expect.stringContaining('[task-user-not-accepted]'),
      expect.stringContaining('Operation not permitted'),
    ]);
    sleep.stdin.end('\n');
    expect(await sleep.result()).toMatchObject({ code: 0 });
  });
  expect(await aliceTask.end()).toMatchObject({ code: 0 });
});

test.each([
  ['has been deleted', '/^nobody:/d; s/ systemd//'], // nss-systemd would synthesize the account
  ['has left the group in the certificate', 's/^nobody:x:65534:65534:/nobody:x:65534:100:/'],
])("refuses a laptop task if the owner's account %s", async (_change, script) => {
  const finished = join(scratch.path, 'finished');
  writeFileSync(finished, '');
  const runTask = (): Promise<CommandResult> =>
    runOnLaptop('krgrun', '--node', 'n2', '--task', LINES, finished);
  // The agent caches an account for 5 s.
  await eventually(runTask, ({ code }) => code === 0);
  await withEditedAccounts(script, async () => {
    await eventually(runTask, ({ stderr }) => stderr.includes('[task-owner-without-account]'));
  });
});

test("gives a laptop task the groups of its owner's account, and the bounding set of other tasks", async () => {
  const directory = join(scratch.path, 'credentials');
  mkdirSync(directory, { mode: 0o755 });
  const [program, denied] = [join(directory, 'task.mjs'), join(directory, 'denied')];
  writeFileSync(denied, '');
  chownSync(denied, 0, 1601);
  chmodSync(denied, 0o604);
  writeFileSync(
    program,
    `import { readFile } from 'node:fs/promises';
    import { defineTask } from 'krg/task';
    export default defineTask({
      init: () => ({}),
      async run() {
        console.log(await readFile('${denied}').then(() => 'readable', ({ code }) => code));
        console.log(/^CapBnd:.*/m.exec(await readFile('/proc/self/status', 'utf8'))[0]);
      },
    });`,
    { mode: 0o644 },
  );
  const argv = ['krgrun', '--node', 'n2', '--task', program];
  const other = await lab.output('n1', [...as(ALICE), ...argv], { cwd: '/' });
  expect(other).toMatch(/^readable\nCapBnd:/);
  await withEditedAccounts('s/^root:x:0:$/&\\nbanned:x:1601:nobody/', async () => {
    // The agent caches an account for 5 s.
    const { stdout } = await eventually(
      () => runOnLaptop(...argv),
      (result) => result.stdout.includes('EACCES'),
    );
    expect(stdout.trim()).toBe(other.replace('readable', 'EACCES'));
  });
});

test('refuses to send processes to the laptop, and skips the laptop in cluster-wide operations', async () => {
  const sleep = lab.spawn('n1', ['krgrun', 'sh', '-c', 'echo $$; exec sleep 1000'], { stdin: '' });
  const [, pid = ''] = await sleep.waitForOutput(/(\d+)\n/);
  expect(await lab.exec('n1', ['migrate', pid, 'laptop'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('migrate', 'rootless-node', 'laptop')) as string,
  });
  expect(await lab.exec('n1', ['krgrun', '--node', 'laptop', 'sleep', '1'])).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(refusalStderr('krgrun', 'rootless-node', 'laptop')) as string,
  });
  expect(await lab.exec('n1', ['krgadm', 'nodes', 'expel', 'laptop'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('krgadm', 'rootless-node', 'laptop')) as string,
  });
  await lab.output('n1', ['krgkill', pid]);
  expect(await runOnLaptop('krgadm', 'token', 'create')).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('krgadm', 'not-first-node', 'n1')) as string,
  });
  expect((await lab.exec('n1', ['krgadm', 'cluster', 'stop'])).stdout).toBe(
    'laptop skipped: rootless agent\nStopping cluster... done\n',
  );
  expect(await lab.output('n1', ['krgadm', 'nodes', 'del', '-n', 'laptop'])).toBe(
    'Removing nodes [laptop]... done',
  );
  expect(await laptop.result()).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('this node was removed from its cluster') as string,
  });
});
