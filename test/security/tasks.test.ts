// Security tests for tasks, the JavaScript programs that the agent starts on a user's behalf and migrates
// without CRIU. A task must have no more privileges than its user, and must not be able to harm the agent.
import { join } from 'node:path';
import { asUser, ATTACKER, setprivFor, startAsUser } from '../helpers/attacker';
import type { Lab } from '../helpers/lab';
import { migrateTo } from '../helpers/migration';
import { callAgent } from '../helpers/node-client';
import { refusalText } from '../helpers/refusal-matchers';
import type { TestProcess } from '../helpers/running';
import { sharedLab } from '../helpers/shared-lab';

const LAUNCH = join(__dirname, '../fixtures/launch-tasks.cjs');
const ROOT_ONLY_DIR = '/run/krg-hostile'; // created on n1 and n2
/**
 * A task body that reports the task's working directory, resource limits, nice value, groups and session
 * keyring.
 */
const REPORT_SCRIPT = `const { execFileSync } = require('child_process');
  const ring = 'import ctypes; print(ctypes.CDLL(None).syscall(250, 0, -3, 0))'; // KEYCTL_GET_KEYRING_ID, session
  const sh = (...words) => execFileSync(words[0], words.slice(1), { encoding: 'utf8' }).trim();
  return JSON.stringify({
    cwd: process.cwd(), limits: sh('bash', '-c', 'ulimit -u; ulimit -n; ulimit -t'), nice: sh('nice'),
    groups: sh('id', '-G'), umask: sh('sh', '-c', 'umask'), ring: sh('python3', '-c', ring) });`;

interface TaskResult {
  readonly output: string;
  readonly end: string;
  readonly text: string;
}
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});
afterAll(() => lab.stop());

const agentPid = (): Promise<string> => lab.output('n1', ['pgrep', '-of', '^krgd ']);

async function launch(cases: readonly object[], shellPrefix = ''): Promise<TaskResult[]> {
  const { stdout, stderr } = await asUser(lab, 'n1', `${shellPrefix} exec node ${LAUNCH}`, {
    stdin: JSON.stringify(cases),
  });
  expect(stderr).toBe('');
  return JSON.parse(stdout) as TaskResult[];
}

test("starts nothing in a directory that another user has created at the caller's path", async () => {
  const [base, COLLEAGUE, INTRUDER] = ['/run/krg-directories', 52_301, 52_302];
  const create = `mkdir -m 1777 ${base}; cd ${base}; install -d -o ${COLLEAGUE} shared`;
  const task =
    "import { defineTask } from 'krg/task'; export default defineTask({ init: () => 0, run: () => process.cwd() });";
  await lab.output('n1', ['sh', '-c', `${create}; install -d -o ${ATTACKER} taken linked; cat >task.js`], {
    stdin: task,
  });
  await lab.output('n2', [
    'sh',
    '-c',
    `${create}; install -d -o ${INTRUDER} taken; ln -s /tmp linked; chown -h ${INTRUDER} linked`,
  ]);
  const script = `for name in shared taken linked; do cd ${base}/$name
    krgrun --node n2 --task ../task.js; krgrun --node n2 --files node pwd || echo refused; done`;
  const { stdout, stderr } = await asUser(lab, 'n1', script);
  expect(stdout).toBe(`${base}/shared\n`.repeat(2) + '/\nrefused\n'.repeat(2));
  expect(stderr).toContain('belongs to another user');
}, 60_000);

test('lets only the owner migrate a task that a guest has launched', async () => {
  const task = `export default { init: () => 0, async run(state, context) {
    console.log('started');
    for (;;) { await new Promise((done) => setTimeout(done, 50)); if (context.due()) await context.checkpoint(state); } } };`;
  await lab.output('n1', ['sh', '-c', 'cat >/srv/guest-task.mjs'], { stdin: task, cwd: '/' });
  const run = startAsUser(
    lab,
    'n1',
    `cd /; exec krgrun --node n2 sh -c 'krgrun --home --task /srv/guest-task.mjs; :'`,
  );
  try {
    await run.waitForOutput(/started/);
    // The task has the PID of its krgrun outside the guests' PID namespace.
    const pid = await lab.output('n2', [
      'pgrep',
      '-nu',
      String(ATTACKER),
      '-f',
      '^[^ ]*(krgrun|node) .*guest-task',
    ]);
    const migrateAs = (uid: number): ReturnType<Lab['exec']> =>
      lab.exec('n2', [...setprivFor(uid), 'migrate', pid, 'n1'], { cwd: '/' });
    expect((await migrateAs(ATTACKER + 1)).stderr).toMatch(refusalText('process-not-permitted'));
    expect(await migrateAs(ATTACKER)).toMatchObject({ code: 0 });
  } finally {
    run.kill('SIGKILL');
    await lab.exec('n2', ['pkill', '-u', String(ATTACKER), '-f', 'guest-task']);
  }
}, 60_000);

test('loads no module at run time from the working directory or its ancestors', async () => {
  const base = '/run/krg-packages';
  const task = `import { createRequire } from 'node:module';
    const attempt = (load, name) => { try { return load(name); } catch (error) { return error.code; } };
    const run = () => [require, createRequire(import.meta.url)].flatMap((load) =>
      ['planted', './planted.js', __dirname + '/planted.js'].map((name) => attempt(load, name))).join(' ');
    export default { init: () => 0, run };`;
  const create = `mkdir ${base}; cd ${base}; mkdir node_modules work; cat >task.mjs
    echo 'module.exports = "planted"' | tee node_modules/planted.js work/planted.js`;
  await lab.output('n1', ['sh', '-c', create], { stdin: task });
  const { stdout } = await asUser(lab, 'n1', `cd ${base}/work; krgrun --node n1 --task ../task.mjs`);
  expect(stdout).toMatch(/^(MODULE_NOT_FOUND\s){6}$/);
});

test("runs a task with its user's limits, priority and directory permissions, also remotely", async () => {
  for (const node of ['n1', 'n2'])
    await lab.output(node, ['bash', '-c', `mkdir -m 700 ${ROOT_ONLY_DIR} && mkdir ${ROOT_ONLY_DIR}/open`]);
  const nodes = ['n1', 'n1', 'n2'];
  const results = await launch(
    nodes.map((node) => ({ body: REPORT_SCRIPT, start: { node, directory: `${ROOT_ONLY_DIR}/open` } })),
    'ulimit -u 300; ulimit -n 256; ulimit -t 60; umask 027; renice -n 7 $$ >/dev/null;',
  );
  const reports = results.map(({ output }) => JSON.parse(output) as { ring: string });
  for (const report of reports)
    expect(report).toMatchObject({
      cwd: '/',
      limits: '300\n256\n60',
      nice: '7',
      umask: '0027',
      groups: String(ATTACKER),
    });
  expect(reports[0]?.ring).not.toBe(reports[1]?.ring); // each task has its own session keyring
});

test("applies a task's environment only after the switch to its user", async () => {
  // Whichever dynamic loader sees these variables first creates the log.
  const environment = { LD_DEBUG: 'files', LD_DEBUG_OUTPUT: '/tmp/loader-log' };
  const body = "return String(require('fs').statSync(`/tmp/loader-log.${process.pid}`).uid);";
  const [result] = await launch([{ body, start: { node: 'n2', environment } }]);
  expect(result?.output.trim()).toBe(String(ATTACKER));
});

test('gives a process a new session keyring after a remote exec or a migration', async () => {
  const keyringCommand = `python3 -c 'import ctypes, time
while True: print(ctypes.CDLL(None).syscall(250, 0, -3, 0), flush=True); time.sleep(0.05)'`;
  const start = async (placementOption: string): Promise<{ run: TestProcess; ring: string }> => {
    const run = startAsUser(lab, 'n1', `echo $$ >&2; exec krgrun ${placementOption} ${keyringCommand}`);
    await run.waitForOutput(/^\d+\n/);
    return { run, ring: run.stdout.split('\n')[0] ?? '' };
  };
  const [{ run, ring }, launched] = [await start('--home'), await start('--node n2')];
  expect(launched.ring).not.toBe(ring);
  await migrateTo(lab, Number.parseInt(run.stderr, 10), 'n2');
  await run.waitForOutput(new RegExp(`^(?!${ring}$)\\d+\n`, 'm'));
  run.kill();
  launched.run.kill();
});

// A user who has used up their key quota could make a later attempt fail, and so keep the agent's keyring.
test('replaces the session keyring of a remote exec before the change of user', async () => {
  const describeKeyring = `perl -e '$text = " " x 99; syscall(250, 6, -3, $text, 99); print $text'`; // KEYCTL_DESCRIBE
  const { stdout } = await startAsUser(lab, 'n1', `krgrun --node n2 ${describeKeyring}`).result();
  expect(stdout).toMatch(/^keyring;0;0;\w+;_ses/);
});

test("stops reading an ended task's streams, which a child of the task could fill without a quota", async () => {
  const child = "trap '' PIPE; touch started; while echo; do sleep 0.1; done; touch closed";
  const task = `import { execSync } from 'node:child_process';
    export default { init: () => 0, run: () => execSync("${child}", { stdio: 'inherit' }) };`;
  const script = `cd $(mktemp -d); cat >task.mjs; krgrun --node n1 --task task.mjs >/dev/null &
    await() { timeout 30 sh -c "until [ -e $1 ]; do sleep 0.1; done" && echo $1; }
    await started; kill -9 $!; await closed`;
  expect((await asUser(lab, 'n1', script, { stdin: task })).stdout).toBe('started\nclosed\n');
}, 90_000);

test('keeps the agent running despite invalid launch requests and hostile tasks', async () => {
  const pid = await agentPid();
  const start = { node: 'n1' };
  const results = await launch([
    { start: { ...start, environment: { A: 'a\0b' } } },
    { start: { ...start, environment: { A: 'a'.repeat(131_072) } } },
    { start: { ...start, directory: '/etc/passwd' }, body: 'return process.cwd()' },
    { start, body: "process.kill(0, 'SIGKILL')" },
    { start, body: "await new Promise((resolve) => setTimeout(resolve, 300)); return 'first'", again: true },
  ]);
  expect(results).toMatchObject([
    { end: 'error', text: 'Launch: start.environment contains a NUL character' },
    { end: 'refused', text: expect.stringContaining('E2BIG') as string },
    { end: 'done', output: '/\n' },
    // Either result is possible, depending on whether the task counts as started when the task kills itself.
    { end: expect.stringMatching(/^(failed|refused)$/) as string },
    { end: 'refused', text: expect.stringMatching(/^process \d+ already runs a task\./) as string },
    { end: 'done', output: 'first\n' },
  ]);
  expect(await agentPid()).toBe(pid);
  const listed = await callAgent(lab, 'n1', (agent) =>
    agent.listProcesses({ pids: [], withReasons: false, node: 0 }),
  );
  expect(listed.ok && listed.value.processes.filter(({ comm }) => comm === 't.js')).toEqual([]);
});
