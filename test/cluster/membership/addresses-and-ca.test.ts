// Tests a cluster of real agents while its machines change their IP addresses, while its certificate authority
// (CA) is moved and restored, and while a node ID is reused. The tests depend on each other and must run in
// order.
import { startLab, type Lab } from '../../helpers/lab';
import { eventually, migrateTo } from '../../helpers/migration';
import { refusalText } from '../../helpers/refusal-matchers';
import type { TestProcess } from '../../helpers/running';
import { createJoinCommand, runJoin } from '../../helpers/join-command';

const NODES = ['n1', 'n2', 'n3'];
const KEY = '/etc/krg/authority/key.pem';
const FIND_AGENT = 'pgrep -ox krgd';
const TIMEOUT_MS = 60_000;
let lab: Lab;

const shell = (node: string, command: string): Promise<string> => lab.output(node, ['sh', '-c', command]);
const krgadm = (node: string, ...args: string[]): Promise<string> => lab.output(node, ['krgadm', ...args]);

/** Expects a krgadm command to fail with the given refusal. */
async function expectRefusal(
  node: string,
  args: string,
  ...refusal: Parameters<typeof refusalText>
): Promise<void> {
  const { code, stderr } = await lab.exec(node, ['krgadm', ...args.split(' ')]);
  expect(stderr).toMatch(refusalText(...refusal));
  expect(code).not.toBe(0);
}

/** Replaces a node's addresses, as a DHCP client would. `hosts` are the last bytes of the new addresses. */
async function setAddresses(node: string, ...hosts: number[]): Promise<void> {
  const commands = ['addr flush dev eth0', ...hosts.map((host) => `addr add 10.77.0.${host}/24 dev eth0`)];
  await lab.output(node, ['ip', '-4', '-batch', '-'], { stdin: `${commands.join('\n')}\n` });
}

/** Returns the online nodes that `node` lists, such as `1 n1 .1, 2 n2 .12`: ID, name and end of the address. */
async function onlineNodes(node: string): Promise<string> {
  const { stdout } = await lab.exec(node, ['krgadm', 'nodes', 'status', '--json']);
  return (JSON.parse(stdout || '[]') as { id: number; name: string; address: string; state: string }[])
    .filter(({ state }) => state === 'online')
    .map(({ id, name, address }) => `${id} ${name} ${address.replace('10.77.0', '')}`)
    .join(', ');
}

async function waitForOnline(nodes: readonly string[], expected: string): Promise<void> {
  for (const node of nodes)
    await eventually(
      () => onlineNodes(node),
      (listed) => listed === expected,
      TIMEOUT_MS,
    );
}

const joinThrough = async (caNode: string, node: string, ...options: string[]): Promise<string> =>
  runJoin(lab, node, await createJoinCommand(lab, caNode, '--once'), ...options);

/** Starts a shell on `home`, migrates the shell to `target`, and returns the shell, which runs its input. */
async function startRemoteShell(home: string, target: string): Promise<TestProcess> {
  const program = lab.spawn(home, ['sh', '-c', 'echo $$; exec krgrun --home bash -s'], { cwd: '/' });
  const pid = Number((await program.waitForOutput(/^(\d+)\n/))[1]);
  program.stdin.write('echo started\n');
  await program.waitForOutput(/started/);
  await migrateTo(lab, pid, target, home);
  return program;
}

/** Returns the level of one check of `krgadm doctor`. */
async function doctorLevel(node: string, name: string): Promise<string | undefined> {
  const { stdout } = await lab.exec(node, ['krgadm', 'doctor', '--json']);
  const { checks } = JSON.parse(stdout) as { checks: { check: string; level: string }[] };
  return checks.find(({ check }) => check === name)?.level;
}

const waitUntilUnconfigured = (node: string): Promise<string> =>
  eventually(
    () => shell(node, `test -e /etc/krg/krg.toml || ${FIND_AGENT} || echo gone`),
    (output) => output === 'gone',
    TIMEOUT_MS,
  );

beforeAll(async () => {
  lab = await startLab({ nodes: 3, bare: true });
  await krgadm('n1', 'init');
  for (const node of ['n2', 'n3']) await joinThrough('n1', node);
  await krgadm('n1', 'cluster', 'stop', '--stay');
}, 120_000);
afterAll(() => lab.stop());

describe('addresses', () => {
  test('a remote process keeps its streams, files and network when both of its nodes move', async () => {
    const program = await startRemoteShell('n1', 'n2');
    const echo = 'require("net").createServer((s) => s.pipe(s)).listen(4321, () => console.log("up"))';
    const server = lab.spawn('n1', ['node', '-e', echo]);
    await server.waitForOutput(/up/);
    program.stdin.write('exec 5<>/dev/tcp/127.0.0.1/4321; echo connected\n');
    await program.waitForOutput(/connected/);
    for (const [node, host] of [
      ['n2', 12],
      ['n1', 11],
    ] as const) {
      await setAddresses(node, host);
      await shell('n1', `echo file-${host} >/var/tmp/${host}`);
      program.stdin.write(
        `read -r text </var/tmp/${host}; echo $text >&5; read -r text <&5; echo echoed-$text\n`,
      );
      await program.waitForOutput(new RegExp(`echoed-file-${host}`), TIMEOUT_MS);
    }
    await waitForOnline(NODES, '1 n1 .11, 2 n2 .12, 3 n3 .3');
    program.stdin.end('exit 7\n');
    expect(await program.result()).toMatchObject({ code: 7 });
    server.kill();
    expect(await krgadm('n1', 'token', 'create')).toMatch(/^krgadm join 10\.77\.0\.11:7701 /);
  }, 180_000);

  test('two nodes swap addresses while the CA node is down, which then boots with another address', async () => {
    await lab.kill('n1');
    await Promise.all([setAddresses('n2', 3), setAddresses('n3', 12)]);
    await waitForOnline(['n2', 'n3'], '2 n2 .3, 3 n3 .12');
    // A suspected node is no longer online, but can count as reachable until it is declared dead.
    await eventually(
      () => doctorLevel('n2', 'ca'),
      (level) => level === 'warning',
    );
    await lab.boot('n1');
    await waitForOnline(NODES, '1 n1 .1, 2 n2 .3, 3 n3 .12');
  }, 180_000);

  test('a node with two new addresses is not shown as online until the administrator chooses one', async () => {
    // The agent would adopt the first new address if that address were the only one for a moment.
    await shell(
      'n3',
      `echo 1 >/proc/sys/net/ipv4/conf/eth0/promote_secondaries &&
      ip addr add 10.77.0.31/24 dev eth0 && ip addr add 10.77.0.32/24 dev eth0 &&
      ip addr del 10.77.0.12/24 dev eth0`,
    );
    await waitForOnline(NODES, '1 n1 .1, 2 n2 .3');
    await expectRefusal('n3', 'address', 'own-address-lost', '10.77.0.31, 10.77.0.32');
    expect(await doctorLevel('n3', 'address')).toBe('failure');
    await expectRefusal('n3', 'address set 10.77.0.1', 'address-not-local');
    // When n3 reconnects from a new address, n3 counts as online until n1 has failed to dial it twice.
    await waitForOnline(['n1'], '1 n1 .1, 2 n2 .3');
    expect(await krgadm('n3', 'address', 'set', '10.77.0.32')).toBe('This node has the address 10.77.0.32.');
    await waitForOnline(NODES, '1 n1 .1, 2 n2 .3, 3 n3 .32');
  }, 180_000);

  test('`krgadm address find` reunites nodes that have all moved', async () => {
    for (const node of NODES) await setAddresses(node);
    for (const [index, node] of NODES.entries()) await setAddresses(node, 41 + index);
    await waitForOnline(['n1'], '1 n1 .41');
    await waitForOnline(['n2'], '2 n2 .42');
    await waitForOnline(['n3'], '3 n3 .43');
    for (const address of ['10.77.0.42', '10.77.0.43']) await krgadm('n1', 'address', 'find', address);
    await waitForOnline(NODES, '1 n1 .41, 2 n2 .42, 3 n3 .43');
  }, 180_000);
});

describe('the certificate authority', () => {
  const status = async (node: string): Promise<object> =>
    JSON.parse(await krgadm(node, 'ca', 'status', '--json')) as object;

  test('is backed up to a private file, which is never replaced silently', async () => {
    expect(await status('n2')).toMatchObject({
      name: 'n1',
      available: true,
      backedUpMs: null,
      keyFile: null,
    });
    expect(await doctorLevel('n2', 'backup')).toBe('warning');
    await krgadm('n1', 'ca', 'backup', '/root/ca');
    expect(await shell('n1', 'stat -c %a /root/ca')).toBe('600');
    await expectRefusal('n1', 'ca backup /root/ca', 'ca-backup-exists');
    expect(await status('n2')).toMatchObject({ backedUpMs: expect.any(Number) as number });
    expect(await doctorLevel('n2', 'backup')).toBe('ok');
    await expectRefusal('n1', 'ca restore /etc/passwd', 'ca-backup-damaged');
  });

  test('moves to another node, which removes a node and gives its ID to a new member', async () => {
    await krgadm('n1', 'ca', 'move', 'n2');
    expect(await status('n1')).toMatchObject({ name: 'n2', local: false, keyFile: null });
    await expectRefusal('n1', 'token create', 'not-first-node', 'n2');
    await expectRefusal('n2', 'nodes del -n 2', 'remove-first-node');

    // n1 runs a guest of n3 and has a process on n3, and misses both the removal and the join.
    const [lost, orphan] = [await startRemoteShell('n1', 'n3'), await startRemoteShell('n3', 'n1')];
    await shell('n1', `kill -STOP $(${FIND_AGENT})`);
    await shell('n3', 'cp -r /etc/krg/tls /root/old-tls');
    await lab.kill('n3');
    await orphan.result();
    await waitForOnline(['n2'], '2 n2 .42');
    await krgadm('n2', 'nodes', 'del', '-n', '3', '--force');
    await lab.boot('n3').catch(() => undefined); // the agent may exit before krglab sees it
    await waitUntilUnconfigured('n3');
    await shell('n2', 'echo 63 >/var/lib/krg/authority/ids/1.json'); // as if 63 machines had joined
    expect(await joinThrough('n2', 'n3', '--name', 'next')).toContain('next (10.77.0.3:7700) is node 3.');
    await shell('n1', `kill -CONT $(${FIND_AGENT})`);
    await waitForOnline(NODES, '1 n1 .41, 2 n2 .42, 3 next .3');
    expect(await lost.result()).not.toMatchObject({ code: 0 });
    for (const line of [
      '(bash) was lost on n3: the node was removed from the cluster',
      '(bash) was killed: its home node was removed from the cluster',
    ])
      await eventually(
        () => krgadm('n1', 'log'),
        (log) => log.includes(line),
      );

    const script = `const [, host, tls] = process.argv, read = (name) => require("fs").readFileSync(tls + name);
      const s = require("tls").connect({ host, port: 7700, ca: read("/ca.pem"), cert: read("/cert.pem"),
        key: read("/key.pem"), ALPNProtocols: ["h2"], checkServerIdentity: () => undefined });
      s.on("error", () => {}).on("data", () => s.destroy(void console.log("accepted")));`;
    for (const address of ['10.77.0.41', '10.77.0.3']) {
      expect(await lab.output('n3', ['node', '-e', script, address, '/root/old-tls'])).toBe('');
      expect(await lab.output('n3', ['node', '-e', script, address, '/etc/krg/tls'])).toBe('accepted');
    }
    const program = await startRemoteShell('n1', 'next');
    program.stdin.end('exit 7\n');
    expect(await program.result()).toMatchObject({ code: 7 });
  }, 240_000);

  test('is restored from a stale backup, and the former CA node steps down when it returns', async () => {
    await expectRefusal('n1', 'ca restore /root/ca', 'ca-still-running', 'n2');
    await lab.kill('n2');
    await krgadm('n1', 'ca', 'restore', '/root/ca');
    await waitForOnline(['n1'], '1 n1 .41, 3 next .3');
    await lab.boot('n2');
    await waitForOnline(NODES, '1 n1 .41, 2 n2 .2, 3 next .3');
    // The update about the restored CA travels separately from the gossip that makes nodes online.
    const afterReturn = await eventually(
      () => status('n2'),
      (found) => 'name' in found && found.name === 'n1',
    );
    expect(afterReturn).toMatchObject({ local: false, keyFile: KEY });
    await expectRefusal('n2', 'token create', 'not-first-node', 'n1');
    await krgadm('n1', 'nodes', 'del', '-n', '2');
    await waitUntilUnconfigured('n2');
  }, 180_000);

  test('loses a key to `krgadm join` only after a confirmation on a terminal', async () => {
    await expectRefusal('n2', 'init', 'ca-key-kept', KEY);
    const { argv, token } = await createJoinCommand(lab, 'n1');
    const answer = (text: string) =>
      lab.exec('n2', ['script', '-qec', argv.join(' '), '/dev/null'], { stdin: `${token}\n${text}` });
    expect(await answer('yes\n')).toMatchObject({ code: 1 });
    await shell('n2', `test -e ${KEY}`);
    expect((await answer('delete\n')).stdout).toContain('Joined the cluster: n2 (10.77.0.2:7700)');
    await shell('n2', `test ! -e ${KEY}`);
  }, 120_000);
});
