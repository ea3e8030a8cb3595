// Follows a cluster's life cycle with the commands in docs/quick-start.md: from unconfigured machines through
// init, join, upgrade and node removal to uninstallation. The tests depend on each other and must run in
// order.
import { cpSync, existsSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startLab, type Lab } from '../../helpers/lab';
import {
  eventually,
  migrateTo,
  scratchDirectory,
  locateProcess,
  untilExecuted,
} from '../../helpers/migration';
import { refusalStderr, refusalText } from '../../helpers/refusal-matchers';
import { nodeStates } from '../../helpers/node-states';
import { createJoinCommand, parseJoinCommand, type JoinCommand } from '../../helpers/join-command';

let lab: Lab;
let joinCommand: JoinCommand;
const NODES = ['n1', 'n2', 'n3'];
const ROOT = join(__dirname, '../../..');
const MANIFEST = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string };
// A patch release, because a machine cannot join a cluster with another minor version.
const NEXT_VERSION = MANIFEST.version.replace(/\d+$/, '99');
const scratch = scratchDirectory();

const previousFailpoints = process.env.KRG_FAILPOINTS;
beforeAll(async () => {
  process.env.KRG_FAILPOINTS = '1'; // krgadm passes it on to the agents it starts
  lab = await startLab({ nodes: 3, bare: true, scratch: 'everywhere' });
}, 60_000);
afterAll(async () => {
  await lab.stop();
  scratch.remove();
  if (previousFailpoints === undefined) delete process.env.KRG_FAILPOINTS;
  else process.env.KRG_FAILPOINTS = previousFailpoints;
});

const online = async (node: string): Promise<string> =>
  nodeStates((await lab.exec(node, ['krgadm', 'nodes'])).stdout);
const tryJoin = (node: string, token: string, address = '10.77.0.1:7701'): ReturnType<Lab['exec']> =>
  lab.exec(node, ['krgadm', 'join', address, '--token', '-'], { stdin: token });
const onlineList = (...ids: number[]): string => ids.map((id) => `${id}:online`).join('\n');

/**
 * Waits until each of `nodes` lists exactly the given node IDs, all online. Polls, because a node that stalls
 * for a second is briefly not shown as online.
 */
async function waitForMembers(nodes: readonly string[], ...ids: number[]): Promise<void> {
  for (const node of nodes)
    await eventually(
      () => online(node),
      (output) => output === onlineList(...ids),
    );
}

/** Removes a node. Retries while n1 refuses because it briefly does not count the node as online. */
const removeNode = (id: number): ReturnType<Lab['exec']> =>
  eventually(
    () => lab.exec('n1', ['krgadm', 'nodes', 'del', '-n', String(id)], { timeoutMs: 60_000 }),
    ({ stderr }) => !stderr.includes('[remove-offline-node]'),
  );

test('reports the cluster as down and fails to join before a cluster exists', async () => {
  expect(await lab.exec('n1', ['krgadm', 'cluster'])).toMatchObject({ code: 0, stdout: 'status: down\n' });
  const token = `krg1.AAAAAAAA.${'A'.repeat(22)}.${'A'.repeat(43)}`;
  expect(await tryJoin('n2', token)).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('join-port-unreachable', '10.77.0.1:7701')) as string,
  });
  expect(await tryJoin('n2', 'garbage')).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(refusalText('malformed-token')) as string,
  });
  expect(await tryJoin('n2', token, 'a b')).toMatchObject({ code: 2 });
  expect(await lab.exec('n2', ['krgadm', 'init', '--name', '77'])).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(refusalText('invalid-node-name', 77)) as string,
  });
  expect(await lab.output('n2', ['sh', '-c', 'ls -A /etc/krg 2>/dev/null | wc -l'])).toBe('0');
});

test('creates the first node with init and prints the join command for other machines', async () => {
  const done = await lab.exec('n1', ['krgadm', 'init', '--max-nodes', '127']);
  expect(done).toMatchObject({ code: 0, stderr: '' });
  expect(done.stdout).toContain('Created a new cluster: n1 (10.77.0.1:7700) is node 1.');
  expect(done.stdout).toContain('krgd is running in the background');
  joinCommand = parseJoinCommand(done.stdout);
  expect(joinCommand.argv.join(' ')).toBe('krgadm join 10.77.0.1:7701 --token -');
  expect(done.stdout).toContain('A migrated process dies if the node that runs it');
  expect(await online('n1')).toBe(onlineList(1));
  const modes = await lab.output('n1', [
    'sh',
    '-c',
    'find /etc/krg /var/lib/krg -type d -exec stat -c "%a" {} + | sort -u; find /etc/krg /var/lib/krg -type f -exec stat -c "%a" {} + | sort -u',
  ]);
  expect(modes).toBe('700\n600');
  expect(await lab.exec('n1', ['krgadm', 'init'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('already-a-node')) as string,
  });
});

test('sends nothing to a cluster that does not match the token, and rejects a token with a wrong secret', async () => {
  const [, id, secret = '', authority = ''] = joinCommand.token.split('.');
  const other = await tryJoin('n2', `krg1.${id}.${secret}.${'B'.repeat(42)}A`);
  expect(other).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('wrong-cluster', 'the token')) as string,
  });
  const wrong = await tryJoin('n2', `krg1.${id}.${'C'.repeat(21)}A.${authority}`);
  expect(wrong).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('token-rejected')) as string,
  });
  expect(await online('n1')).toBe(onlineList(1));
});

test('lets machines join, after which every node sees all nodes', async () => {
  await lab.output('n1', ['krgadm', 'scheduler', 'automatic', 'sessions']);
  const first = await tryJoin('n2', joinCommand.token);
  expect(first).toMatchObject({
    code: 0,
    stderr: '',
    stdout: expect.stringContaining('Joined the cluster: n2 (10.77.0.2:7700) is node 2.') as string,
  });
  expect(first.stdout).toContain('n2 is connected: 2 of 2 nodes are online.');
  const second = await tryJoin('n3', `${(await createJoinCommand(lab, 'n1')).token}\n`);
  expect(second).toMatchObject({ code: 0, stderr: '' });
  await waitForMembers(NODES, 1, 2, 3);
  await eventually(
    () => lab.output('n1', ['krgadm', 'cluster', 'status']),
    (output) => output === 'status: up on 3 nodes',
  );
  // Nodes that join later get the cluster's mode.
  const scheduler = await eventually(
    () => lab.exec('n1', ['krgadm', 'scheduler']),
    ({ code }) => code === 0, // the command fails if a node does not reply within two seconds
  );
  expect(scheduler.stdout).toMatch(/^n1, n2, n3:\n[^]*\nautomatic +sessions /);
  expect(await lab.output('n1', ['krgadm', 'token'])).toMatch(
    /^ID +EXPIRES +USED +FOR(\n\w{8} [-\d]+ [:\d]+ 1 of 1 +nodes){2}$/,
  );
});

test('creates, lists and revokes tokens on the first node, and points to that node elsewhere', async () => {
  expect(await lab.exec('n2', ['krgadm', 'token', 'create'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('krgadm', 'not-first-node', 'n1')) as string,
  });
  expect(await lab.output('n1', ['krgadm', 'token', 'create', '--once', '--hours', '1'])).toMatch(
    /^krgadm join 10\.77\.0\.1:7701 --token - <<< krg1\./,
  );
  expect(await lab.exec('n1', ['krgadm', 'token', 'create', '--hours', '-1'])).toMatchObject({ code: 2 });
  expect(await lab.exec('n1', ['krgadm', 'token', 'revoke', 'nothing1'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalText('token-not-found', 'nothing1')) as string,
  });
  const ids = (await lab.output('n1', ['krgadm', 'token', 'list']))
    .split('\n')
    .slice(1)
    .map((line) => line.split(' ')[0] ?? '');
  expect(ids).toHaveLength(3);
  for (const id of ids) await lab.output('n1', ['krgadm', 'token', 'revoke', id]);
  expect(await lab.output('n1', ['krgadm', 'token', 'list'])).toMatch(/^ID +EXPIRES USED FOR$/);
  const listening = await lab.output('n1', [
    'sh',
    '-c',
    'cat /proc/net/tcp | grep -c ":1E15 00000000:0000 0A" || true',
  ]); // 0x1E15 is the join port, 7701
  expect(listening).toBe('0');
});

test("keeps the token's secret out of all logs", () => {
  const [, , secret = 'none', authority = 'none'] = joinCommand.token.split('.');
  for (const node of NODES) {
    const log = readFileSync(`/run/krglab-${lab.name}/${node}/krgd.log`, 'utf8');
    expect(log.length).toBeGreaterThan(100);
    expect(log).not.toMatch(new RegExp(`${secret}|${authority}`));
  }
});

test('migrates a program whose PID comes from the ranges of a 127-node cluster', async () => {
  const program = lab.spawn('n1', ['krgrun', '--home', 'sh', '-c', 'echo $$; read -r line; echo got $line']);
  const pid = Number((await program.waitForOutput(/^(\d+)\n/))[1]);
  expect(pid >>> 15).toBe(1);
  await eventually(
    () => locateProcess(lab, pid),
    (node) => node === 'n1',
  );
  await migrateTo(lab, pid, 'n3');
  expect(await locateProcess(lab, pid, 'n2')).toBe('n3');
  program.stdin.write('it\n');
  expect(await program.result()).toMatchObject({ code: 0, stdout: `${pid}\ngot it\n` });
});

/** Creates a copy of this build as NEXT_VERSION in the scratch directory, and returns its path. */
function nextVersion(): string {
  for (const part of ['bin', 'dist']) cpSync(join(ROOT, part), join(scratch.path, part), { recursive: true });
  for (const part of ['native', 'node_modules', 'scripts'])
    symlinkSync(join(ROOT, part), join(scratch.path, part));
  writeFileSync(join(scratch.path, 'package.json'), JSON.stringify({ ...MANIFEST, version: NEXT_VERSION }));
  return scratch.path;
}

/**
 * Imitates `systemctl restart krgd` after an upgrade: sends SIGTERM to the agent only, waits for the agent to
 * exit, calls `whileStopped`, and starts the krgd in the directory `version`.
 */
async function restart(node: string, version: string, whileStopped: () => void): Promise<void> {
  await lab.output(node, [
    'sh',
    '-c',
    'agent=$(pgrep -ox krgd); kill "$agent"; while kill -0 "$agent" 2>/dev/null; do sleep 0.05; done',
  ]);
  whileStopped();
  await lab.output(node, ['sh', '-c', `setsid ${version}/bin/krgd </dev/null >>/run/krg/krgd.log 2>&1 &`]);
}

test('balances programs automatically and keeps them running while the agents are upgraded', async () => {
  const loops = lab.spawn('n1', [
    'bash',
    '-c',
    'for i in 1 2 3; do krgrun awk "BEGIN { while (1) n++ }" & echo $!; done; wait',
  ]);
  const pids = (await loops.waitForOutput(/^(\d+\n){3}/))[0].trim().split('\n').map(Number);
  const locations = (): Promise<string[]> => Promise.all(pids.map((pid) => locateProcess(lab, pid)));
  await eventually(locations, (nodes) => new Set(nodes).size > 1 && !nodes.includes(''), 60_000);
  const echoProgram = lab.spawn('n1', [
    'krgrun',
    '--home',
    'sh',
    '-c',
    'echo $$; while read -r line; do echo got $line; done',
  ]);
  const pid = Number((await echoProgram.waitForOutput(/^(\d+)\n/))[1]);
  await eventually(
    () => locateProcess(lab, pid),
    (node) => node !== '',
  );
  await migrateTo(lab, pid, 'n3');
  const version = nextVersion();
  for (const node of ['n3', 'n1']) {
    // The input is written while no agent is running to relay it.
    await restart(node, version, () => echoProgram.stdin.write(`${node}\n`));
    await echoProgram.waitForOutput(new RegExp(`^got ${node}$`, 'm'), 60_000);
  }
  const versions = async (): Promise<string[]> =>
    (JSON.parse(await lab.output('n2', ['krgadm', 'nodes', '--json'])) as { version: string }[]).map(
      (node) => node.version,
    );
  await eventually(versions, ([first, , third]) => first === NEXT_VERSION && third === NEXT_VERSION);
  expect(await eventually(locations, (nodes) => !nodes.includes(''))).toHaveLength(3);

  // The command asks only online nodes to bring their processes home, and two agents have just restarted.
  await waitForMembers(['n1', 'n3', 'n2'], 1, 2, 3);
  const stopped = await lab.exec('n2', ['krgadm', 'cluster', 'stop'], { timeoutMs: 60_000 });
  expect(stopped).toMatchObject({
    code: 0,
    stderr: '',
    stdout: expect.stringMatching(/^(\d+ \(\w+\) migrated to n1\n)+Stopping cluster\.\.\. done\n$/) as string,
  });
  expect(await locations()).toEqual(['n1', 'n1', 'n1']);
  echoProgram.stdin.end('home\n');
  expect(await echoProgram.result()).toMatchObject({ code: 0, stdout: `${pid}\ngot n3\ngot n1\ngot home\n` });
  await lab.output('n2', ['krgkill', ...pids.map(String)]);
  await loops.result();
  expect(await lab.exec('n2', ['krgadm', 'cluster', 'start', '-n', '1-3'])).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('Starting cluster... done') as string,
  });
}, 180_000);

test('rejoins a node after a power failure, and enables its balancing once nbmin nodes are up', async () => {
  await lab.output('n2', ['sed', '-i', 's/^# nbmin = 1$/nbmin = 3/', '/etc/krg/krg.toml']);
  await lab.kill('n2');
  await lab.boot('n2');
  await waitForMembers(NODES, 1, 2, 3);
  const log = await eventually(
    () => lab.output('n2', ['krgadm', 'log']),
    (output) => output.includes('n2 note automatic migration is on'),
  );
  expect(log).toMatch(/n2 is up, automatic migration is off\n[^]*n2 note automatic migration is on$/m);
  await eventually(
    () => lab.output('n2', ['krgadm', 'nodes', 'status', '--long']),
    (output) => / 3 n3 +10\.77\.0\.3 online/.test(output),
  );
});

test('cancels the removal of a node on SIGINT', async () => {
  const guest = lab.spawn('n1', ['krgrun', '--home', 'sh', '-c', 'echo $$; read -r line; echo got $line']);
  const pid = Number((await guest.waitForOutput(/^(\d+)\n/))[1]);
  await eventually(
    () => locateProcess(lab, pid),
    (node) => node === 'n1',
  );
  await migrateTo(lab, pid, 'n3');
  const failpoint = `/proc/${lab.initPid('n1')}/root/run/krg/failpoints/home-prepared`;
  writeFileSync(failpoint, 'pause');
  await waitForMembers(['n1'], 1, 2, 3);
  const removal = lab.spawn('n1', ['sh', '-c', 'echo $$; exec krgadm nodes del -n 3']);
  const toolPid = (await removal.waitForOutput(/^(\d+)\n/))[1] ?? '';
  await eventually(
    () => Promise.resolve(existsSync(`${failpoint}.reached`)),
    (isTrue) => isTrue,
  );
  await lab.output('n1', ['kill', '-INT', toolPid]);
  await removal.waitForOutput(/waiting for migrations in progress/);
  rmSync(failpoint);
  expect(await removal.result()).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('krgadm', 'removal-interrupted', 'n3')) as string,
  });
  await waitForMembers(['n1'], 1, 2, 3);
  await eventually(
    () => lab.exec('n1', ['migrate', String(pid), 'n3']),
    ({ code }) => code === 0,
  );
  guest.stdin.write('through\n');
  expect(await guest.result()).toMatchObject({ code: 0, stdout: `${pid}\ngot through\n` });
});

test("drains a node before removing it and returns the node's own processes to it", async () => {
  expect(await lab.exec('n2', ['krgadm', 'nodes', 'del', '-n', '3'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(refusalStderr('krgadm', 'not-first-node', 'n1')) as string,
  });
  expect(await lab.exec('n1', ['krgadm', 'nodes', 'del', '-n', '1'])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(
      refusalStderr('krgadm', 'remove-first-node', 'Unable to suppress current node.'),
    ) as string,
  });
  expect(await lab.exec('n1', ['krgadm', 'nodes', 'del', '-n', '2', '-a'])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Only one of --all, --count, --total or --nodes') as string,
  });
  const guest = lab.spawn('n1', ['krgrun', '--home', 'sh', '-c', 'echo $$; read -r line; echo got $line']);
  const local = lab.spawn('n3', ['krgrun', '--home', 'sh', '-c', 'echo $$; read -r line; echo got $line']);
  const [guestPid = 0, localPid = 0] = await Promise.all(
    [guest, local].map(async (program) => Number((await program.waitForOutput(/^(\d+)\n/))[1])),
  );
  for (const [pid, node] of [
    [guestPid, 'n1'],
    [localPid, 'n3'],
  ] as const)
    await eventually(
      () => locateProcess(lab, pid),
      (location) => location === node,
    );
  await Promise.all([migrateTo(lab, guestPid, 'n3'), migrateTo(lab, localPid, 'n2', 'n3')]);
  const done = await removeNode(3);
  expect(done).toMatchObject({ code: 0, stderr: '' });
  expect(done.stdout.split('\n').sort()).toEqual(
    [
      '',
      `${guestPid} (sh) migrated to n1`,
      `${localPid} (sh) migrated to n3`,
      'Removing nodes [n3]... done',
    ].sort(),
  );
  await waitForMembers(['n1', 'n2'], 1, 2);
  expect(await locateProcess(lab, guestPid)).toBe('n1');
  guest.stdin.write('one\n');
  local.stdin.write('other\n'); // The process keeps running although its node has left the cluster.
  expect(await guest.result()).toMatchObject({ code: 0, stdout: `${guestPid}\ngot one\n` });
  expect(await local.result()).toMatchObject({ code: 0, stdout: `${localPid}\ngot other\n` });
});

test('stops the agent of the removed node and rejects its old certificate on every node', async () => {
  await eventually(
    () => lab.output('n3', ['sh', '-c', 'krgadm cluster; ls /etc/krg']),
    (output) =>
      output === 'status: down\nauthority\nkrg.toml.removed\ntls' ||
      output === 'status: down\nkrg.toml.removed\ntls',
  );
  const script = `const t = require("tls"), f = require("fs"); const e = "/etc/krg/tls/";
    const s = t.connect({ host: process.argv[1], port: 7700, ca: f.readFileSync(e + "ca.pem"), cert: f.readFileSync(e + "cert.pem"), key: f.readFileSync(e + "key.pem"),
      ALPNProtocols: ["h2"], checkServerIdentity: () => undefined });
    s.on("secureConnect", () => s.write("PRI * HTTP/2.0\\r\\n\\r\\nSM\\r\\n\\r\\n")); let heard = 0; s.on("data", (d) => { heard += d.length; s.destroy(); });
    s.on("error", () => {}); s.on("close", () => console.log(heard > 0 ? "let in" : "refused"));`;
  for (const address of ['10.77.0.1', '10.77.0.2'])
    expect(await lab.output('n3', ['node', '-e', script, address])).toBe('refused');
  // As a control, the same script must succeed with the certificate of a current member.
  const member = await lab.output('n2', ['node', '-e', script, '10.77.0.1']);
  expect(member).toBe('let in');
});

test('lets the removed machine rejoin under a new ID, and updates a node that was down meanwhile', async () => {
  await lab.kill('n2');
  const { argv, token } = await createJoinCommand(lab, 'n1', '--once');
  expect(await lab.exec('n3', [...argv, '--name', 'again'], { stdin: token })).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('Joined the cluster: again (10.77.0.3:7700) is node 4.') as string,
  });
  await lab.boot('n2');
  await waitForMembers(NODES, 1, 2, 4);
  expect(await lab.exec('n1', ['krgadm', 'nodes', 'add', '-n', '1,4'])).toMatchObject({
    code: 0,
    stdout: 'Waiting for nodes to join... done, 2 of 2 online\nAdding nodes [n1,again]... done\n',
  });
}, 120_000);

// Waits until the lab reports the virtual nodes as down.
const waitUntilDown = async (...nodes: string[]): Promise<void> =>
  void (await eventually(
    () => lab.status(),
    (output) => nodes.every((node) => new RegExp(`^${node} .* down`, 'm').test(output)),
  ));

test('brings all programs home, reboots only the nodes, and forms the cluster again', async () => {
  const program = lab.spawn('n1', ['sh', '-c', 'echo $$; exec sleep 1000']);
  const pid = Number((await program.waitForOutput(/^(\d+)\n/))[1]);
  // The output below shows the name that the process has when it leaves its home node.
  await lab.output('n1', ['sh', '-c', untilExecuted('sleep', pid)]);
  await eventually(
    () => lab.exec('n1', ['migrate', String(pid), 'n2']),
    ({ code }) => code === 0,
  );
  await waitForMembers(['n2'], 1, 2, 4);
  const done = await lab.exec('n2', ['krgadm', 'cluster', 'reboot'], { timeoutMs: 60_000 });
  expect(done.stdout).toBe(`${pid} (sleep) migrated to n1\nRebooting cluster... done\n`);
  await program.result();
  await waitForMembers(NODES, 1, 2, 4);
}, 120_000);

test('powers off the members but not a removed machine, from which krg then uninstalls completely', async () => {
  expect(await removeNode(4)).toMatchObject({
    code: 0,
    stdout: 'Removing nodes [again]... done\n',
  });
  expect((await lab.exec('n2', ['krgadm', 'cluster', 'poweroff'], { timeoutMs: 60_000 })).stdout).toBe(
    'Shutting down cluster... done\n',
  );
  await waitUntilDown('n1', 'n2');
  await eventually(
    () => lab.exec('n3', ['krgadm', 'cluster', 'poweroff']),
    ({ stdout }) => stdout === 'Shutting down cluster... fail (cluster not running)\n',
  );
  expect(await lab.output('n3', ['krgadm', 'install', '--no-criu'])).toMatch(
    /^installed \d+ files under \/usr\/local/,
  );
  // The files went into the virtual node's own /usr/local, and not the test machine's.
  expect(existsSync('/usr/local/lib/systemd/system/krgd.service')).toBe(false);
  expect(await lab.output('n3', ['krgadm', 'uninstall', '--purge'])).toBe(
    'krg uninstalled; only its package remains',
  );
  expect(
    await lab.output('n3', [
      'sh',
      '-c',
      'ls -d /etc/krg /var/lib/krg /run/krg /opt/krg/criu /usr/local/lib/systemd 2>/dev/null | wc -l',
    ]),
  ).toBe('0');
  await lab.stop();
}, 120_000);
