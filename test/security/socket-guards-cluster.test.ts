// Tests that a cluster works through socket guards, as it must before Linux 6.16, and identifies callers without
// a pidfd, as it must before Linux 6.5. A library in each node's /etc/ld.so.preload simulates such a kernel.
// socket-guards.test.ts attacks the guards.
import { join } from 'node:path';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { startLab, type Lab } from '../helpers/lab';
import { eventually, migrateTo, PRINT_NODE, scratchDirectory } from '../helpers/migration';
import { compileWithNative } from '../helpers/native-fixture';
import { waitUntilConnected } from '../helpers/node-client';
import { replyAfter, REUSE_BEFORE_ACCEPT } from '../helpers/reused-caller-pid';
import type { TestProcess } from '../helpers/running';
import { expectAllLines } from '../helpers/task-lines';

const TIMEOUT_MS = 120_000;
jest.setTimeout(3 * TIMEOUT_MS);

const NODES = ['n1', 'n2'];
const SHELL = ['bash', '-c', 'echo "pid $$"; while read -r line; do eval "$line"; done; exit 7'];
let lab: Lab;

const asRoot = (node: string, script: string): Promise<string> =>
  lab.output(node, ['bash', '-ec', script], { timeoutMs: TIMEOUT_MS });
const start = (argv: string[]): TestProcess =>
  lab.spawn('n1', [...setprivFor(ATTACKER), ...argv], { cwd: '/' });
const readPid = async (run: TestProcess): Promise<number> =>
  Number((await run.waitForOutput(/^pid (\d+)\n/, TIMEOUT_MS))[1]);

async function restartAgents(): Promise<void> {
  for (const node of NODES)
    await asRoot(
      node,
      `pid=$(pgrep -of '^krgd --config'); kill -STOP $pid; rm -f /run/krg/ready; kill -KILL $pid
      until grep -qs n1 /run/krg/ready && grep -qs n2 /run/krg/ready; do sleep 0.2; done`,
    );
  await waitUntilConnected(lab, NODES);
}

beforeAll(async () => {
  lab = await startLab({ disks: 'own', scratch: 'everywhere' });
  const scratch = scratchDirectory();
  const library = compileWithNative(scratch.path, 'old-socket-options', [], ['-shared', '-fPIC']);
  for (const node of NODES)
    await asRoot(node, `install ${library} /usr/lib/old.so; echo /usr/lib/old.so >/etc/ld.so.preload`);
  scratch.remove();
  await restartAgents();
});

test('relays the streams of a remote launch across agent restarts and a migration', async () => {
  const run = start(['krgrun', '--node', 'n2', ...SHELL]);
  const pid = await readPid(run);
  await asRoot('n1', 'pgrep -x krg-sock-guard');
  await restartAgents();
  run.stdin.write(`echo "on $(${PRINT_NODE})"\n`);
  await run.waitForOutput(/^on n2$/m, TIMEOUT_MS);
  await migrateTo(lab, pid, 'n1');
  run.stdin.end(`${PRINT_NODE}\n`);
  expect(await run.result(TIMEOUT_MS)).toMatchObject({ code: 7, stdout: `pid ${pid}\non n2\nn1\n` });
});

test("passes a user's streams to a restarted checkpoint", async () => {
  const run = start(SHELL);
  const pid = await readPid(run);
  await asRoot('n1', `checkpoint --kill ${pid}`);
  await run.result(TIMEOUT_MS);
  const options = { cwd: '/', stdin: 'echo restarted\n', timeoutMs: TIMEOUT_MS };
  const restarted = await eventually(
    () => lab.exec('n1', [...setprivFor(ATTACKER), 'restart', String(pid)], options),
    ({ stderr }) => !stderr.includes('[restart-pid-in-use]'),
    TIMEOUT_MS,
  );
  expect(restarted.stdout).toContain('restarted\n');
  expect(restarted.code).toBe(7);
});

test("delivers all output of a migrating task, and ends the task's guards", async () => {
  const task = [join(__dirname, '../fixtures/lines.mjs'), '/run/end-task'];
  const run = start(['sh', '-c', 'echo $$ >&2; exec krgrun --node n2 --task "$@"', 'sh', ...task]);
  await run.waitForOutput(/line 3\n/, TIMEOUT_MS);
  // Only the guards of a task have their name as the command line.
  const countGuards = async (): Promise<number> =>
    Number((await lab.exec('n2', ['pgrep', '-cf', '^krg-sock-guard'], { timeoutMs: TIMEOUT_MS })).stdout);
  expect(await countGuards()).toBe(3);
  await asRoot('n1', `migrate ${Number.parseInt(run.stderr, 10)} n1; touch /run/end-task`);
  expect(await run.result(TIMEOUT_MS)).toMatchObject({ code: 0 });
  expectAllLines(run.stdout);
  await eventually(countGuards, (count) => count === 0, TIMEOUT_MS);
});

test('refuses a confined caller whose PID an unconfined process has taken before the accept', async () => {
  const reply = await replyAfter(lab, REUSE_BEFORE_ACCEPT);
  expect(reply).toContain('the process that opened the connection has exited');
});

test.each([
  ['a guest, whose socket is in the network namespace of its sandbox', 'krgrun --node n2 krgadm nodes'],
  ['krg-procfs, whose broker passes its connection on', 'cat /run/krg/proc/$$/cmdline; : n2'],
])('identifies %s', async (_, command) => {
  const run = start(['sh', '-ec', command]);
  expect(await run.result(TIMEOUT_MS)).toMatchObject({ code: 0, stdout: expect.stringContaining('n2') });
});
