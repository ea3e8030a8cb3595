// Tests `untrusted.mode`, which decides whether the code of untrusted nodes may run on a trusted node. n1 is the
// home node, and starts each test in the mode "one-way". n2 is an untrusted node. n3 is a trusted node in the mode
// "round-trip", and n4 is a trusted node with the default settings.
import { ATTACKER as ANNA, setprivFor } from '../helpers/attacker';
import { joinNode } from '../helpers/join-command';
import { startLab, type Lab } from '../helpers/lab';
import { eventually, locateProcess, migrateTo } from '../helpers/migration';
import { waitUntilConnected } from '../helpers/node-client';
import { refusalText } from '../helpers/refusal-matchers';
import type { TestProcess } from '../helpers/running';
import { setUntrustedMode } from '../helpers/untrusted-opt-in';

const SETTINGS = `sed -i 's/^# interval = .*/interval = "2s"/; s/^# remote_timeout_s = .*/remote_timeout_s = 5/; s/^# home_timeout_s = .*/home_timeout_s = 4/' /etc/krg/krg.toml`;
const RELOAD = 'kill -HUP $(fuser /run/krg/krgd.lock 2>/dev/null)';
const REFUSAL = refusalText('tainted-not-accepted', 'n1');
// Tries to create a user namespace once the file `go` exists.
const PROBE_NAMESPACES = 'until [ -e go ]; do sleep 0.2; done; unshare --user true 2>result; sleep 600';
let lab: Lab;
const started: TestProcess[] = [];

const onNode = (node: string, script: string): Promise<string> =>
  lab.output(node, ['sh', '-c', script], { cwd: '/' });

const startProgram = (...options: string[]): Promise<number> => startScript('exec sleep 600', options);

async function startScript(commands: string, options: readonly string[]): Promise<number> {
  const script = `cd /srv/job; exec krgrun ${options.join(' ')} sh -c 'echo $$; ${commands}'`;
  const run = lab.spawn('n1', [...setprivFor(ANNA), 'sh', '-c', script], { cwd: '/' });
  started.push(run);
  return Number((await run.waitForOutput(/^(\d+)\n/))[1]);
}

beforeAll(async () => {
  lab = await startLab({ nodes: 4, bare: true });
  await onNode('n1', 'krgadm init');
  await joinNode(lab, 'n2', '--untrusted');
  for (const node of ['n3', 'n4']) await joinNode(lab, node);
  for (const node of ['n1', 'n2', 'n3', 'n4']) await onNode(node, `${SETTINGS}; ${RELOAD}`);
  await waitUntilConnected(lab, ['n1', 'n3', 'n4']);
  await onNode(
    'n1',
    `krgadm cluster stop --stay; getent passwd ${ANNA} || useradd --uid ${ANNA} anna; install -d -o ${ANNA} /srv/job`,
  );
  await onNode('n3', `getent passwd ${ANNA} || useradd --uid ${ANNA} anna`);
  await onNode('n4', `getent passwd ${ANNA} || useradd --uid ${ANNA} anna`);
  await setUntrustedMode(lab, 'n3', 'round-trip');
}, 180_000);
beforeEach(() => setUntrustedMode(lab, 'n1', 'one-way'));
afterEach(() => {
  for (const run of started.splice(0)) run.kill('SIGKILL');
});
afterAll(() => lab.stop());

test('a node with the default settings neither sends a tree to an untrusted node nor accepts a tainted tree', async () => {
  const off = refusalText('untrusted-nodes-off', 'n2', 'n4', 'untrusted.mode');
  const script = `krgrun --allow-untrusted --node n2 true; krgrun --allow-untrusted --allow n2 true
    krgrun --allow-untrusted --home sh -c 'migrate $$ n2 & exec sleep 3'`;
  const { stderr } = await lab.exec('n4', [...setprivFor(ANNA), 'sh', '-c', script], { cwd: '/' });
  const refusals = stderr.split(/^(?=krgrun|migrate)/m);
  expect(refusals).toEqual([0, 1, 2].map(() => expect.stringMatching(off) as string));
  const pid = await startProgram('--allow-untrusted', '--node', 'n2');
  const arrival = await lab.exec('n1', ['migrate', String(pid), 'n4'], { cwd: '/' });
  expect(arrival.stderr).toMatch(refusalText('tainted-not-accepted', 'n4'));
}, 120_000);

test('tells the administrator and the user about the mode that keeps untrusted nodes idle', async () => {
  const token = await lab.exec('n1', ['krgadm', 'token', 'create', '--untrusted', '--once']);
  expect(token.stdout + token.stderr).toContain('only if `untrusted.mode` is set');
  await setUntrustedMode(lab, 'n1', 'off');
  const pid = await startProgram('--allow-untrusted', '--home');
  expect(await onNode('n1', `krgadm why ${pid}`)).toContain('n1 sends no process to untrusted nodes');
}, 120_000);

test('keeps a process with a primary group that its user lacks off untrusted nodes', async () => {
  const asGroup = ['setpriv', '--reuid', String(ANNA), '--regid', '1600', '--clear-groups'];
  const launch = await lab.exec('n1', [...asGroup, 'krgrun', '--allow-untrusted', '--node', 'n2', 'true'], {
    cwd: '/',
  });
  expect(launch.stderr).toMatch(refusalText('foreign-group-on-untrusted-node', 'group 1600'));
}, 120_000);

describe('the descendants of a program', () => {
  const SEND_CHILD = `krgrun --allow-untrusted --node n2 true; krgrun --allow-untrusted --home sleep 60 >&- 2>&- & sleep 1; migrate $! n2; kill $!`;
  const runOn = async (node: string, argv: readonly string[]): Promise<string[]> => {
    const { stdout, stderr } = await lab.exec(node, [...setprivFor(ANNA), ...argv], { cwd: '/', stdin: '' });
    return `${stdout}${stderr}`.match(/\[[a-z-]+]$/gm) ?? [];
  };

  test('of n4 do not reach an untrusted node under the mode of n3, where a guest has started them', async () => {
    const argv = ['krgrun', '--files', 'node', '--node', 'n3', 'sh', '-c', SEND_CHILD];
    expect(await runOn('n4', argv)).toEqual(Array(2).fill('[guest-child-on-untrusted-node]'));
  }, 120_000);

  test.each([
    ['a task', SEND_CHILD],
    [
      'a returned child of a task',
      `krgrun --node n1 sh -c 'touch /tmp/away; until [ -e /tmp/home ]; do sleep 0.2; done; ${SEND_CHILD}' &
        until [ -e /tmp/away ] && migrate $! home 2>/dev/null; do sleep 0.2; done; touch /tmp/home; wait`,
    ],
  ])(
    'of n4 do not reach an untrusted node under the mode of n3, where %s has started them',
    async (_who, script) => {
      const task = `import { spawnSync } from 'node:child_process';
      export default { init: () => 0, run: () => String(spawnSync('sh', ['-c', ${JSON.stringify(script)}]).stderr) };`;
      await lab.output('n4', ['sh', '-c', 'cat >/srv/task.mjs'], { stdin: task, cwd: '/' });
      expect(await runOn('n4', ['krgrun', '--node', 'n3', '--task', '/srv/task.mjs'])).toEqual(
        Array(2).fill('[task-on-untrusted-node]'),
      );
    },
    120_000,
  );

  test('that has returned to its home node may go to an untrusted node', async () => {
    const script = `until [ -e go-child ]; do sleep 0.2; done; krgrun --allow-untrusted --node n2 echo ran >child 2>&1`;
    const pid = await startScript(script, ['--home']);
    for (const node of ['n3', 'n1']) await migrateTo(lab, pid, node);
    await onNode('n1', 'touch /srv/job/go-child');
    expect(await eventually(() => onNode('n1', 'cat /srv/job/child 2>&- || :'), Boolean)).toBe('ran');
  }, 120_000);
});

test('refuses a tainted tree from every node, whoever requests the migration', async () => {
  const pid = await startProgram('--allow-untrusted', '--node', 'n2');
  const sendHome = async (node: string): Promise<string> =>
    (await lab.exec(node, ['migrate', String(pid), 'home'], { cwd: '/' })).stderr;
  for (const node of ['n1', 'n2']) expect(await sendHome(node)).toMatch(REFUSAL);
  await migrateTo(lab, pid, 'n3');
  expect(await sendHome('n3')).toMatch(REFUSAL);
  await migrateTo(lab, pid, 'n2');
}, 120_000);

test('still accepts an untainted tree', async () => {
  const pid = await startProgram('--allow-untrusted', '--node', 'n3');
  await migrateTo(lab, pid, 'n1');
  expect(await locateProcess(lab, pid)).toBe('n1');
}, 120_000);

test('reports the tree that a drain of the untrusted node has to leave there', async () => {
  const pid = await startProgram('--allow-untrusted', '--node', 'n2');
  const drain = await lab.exec('n1', ['krgadm', 'nodes', 'expel', 'n2'], { cwd: '/' });
  expect(drain).toMatchObject({ code: 1, stdout: expect.stringMatching(`${pid} .*tainted-not-accepted`) });
  expect(await locateProcess(lab, pid)).toBe('n2');
  await onNode('n1', 'krgadm node noblock n2');
}, 120_000);

test('restarts a tainted job at home only in the mode "round-trip", and without user namespaces', async () => {
  const pid = await startScript(PROBE_NAMESPACES, [
    '--allow-untrusted',
    '--survive',
    '--deny',
    'n3,n4',
    '--node',
    'n2',
  ]);
  const findJob = async (): Promise<{ node: number; checkpointAgeMs: number } | undefined> =>
    (JSON.parse(await onNode('n1', 'krgadm jobs --json')) as { node: number; checkpointAgeMs: number }[])[0];
  await eventually(findJob, (job) => job?.node === 2 && job.checkpointAgeMs > 0, 60_000);
  await lab.kill('n2');
  await eventually(
    () => onNode('n1', 'krgadm log'),
    (log) => new RegExp(`${pid}.*untrusted.mode`).test(log),
    60_000,
  );
  await setUntrustedMode(lab, 'n1', 'round-trip');
  await eventually(findJob, (job) => job?.node === 1, 60_000);
  await onNode('n1', 'touch /srv/job/go');
  await eventually(
    () => onNode('n1', 'cat /srv/job/result 2>&1 || :'),
    (text) => text.includes('Operation not permitted'),
  );
}, 180_000);
