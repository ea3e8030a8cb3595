// Tests that nodes need only one TCP port between them. Every node runs behind a default-deny nftables
// firewall that allows nothing else, in either direction.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import type { Lab } from '../../helpers/lab';
import { eventually, locateProcess, untilExecuted } from '../../helpers/migration';
import type { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';
import { withTun } from '../../helpers/tun';

const NFT = '/usr/sbin/nft';
const PRECOPY = join(__dirname, '../../../native/build/krg-precopy');
const NODES = ['n1', 'n2', 'n3'] as const;
const AGENT = "$(pgrep -of '^krgd --config')";

// The rules are stateless, because the agents connect before the rules are loaded.
const chain = (hook: string, device: string): string => `chain ${hook} {
  type filter hook ${hook} priority 0; policy drop;
  ${device} lo accept
  tcp dport 7700 accept
  tcp sport 7700 accept
  meta l4proto { tcp, udp } counter name denied
}`;
const FIREWALL = `table inet wall {\ncounter denied {}\n${chain('input', 'iif')}\n${chain('output', 'oif')}\n}`;

// For each line of input, appends the line to a file at home, sends it through a connection to a server on
// the home node's loopback address, and prints the reply with the current node and a check of the memory.
const PROGRAM = `import os, random, socket, sys
make = lambda: random.Random(1).randbytes(8 << 20)
memory = make()
print('pid', os.getpid(), flush=True)
for line in sys.stdin:
    with open(sys.argv[1], 'a') as file: file.write(line)
    with socket.create_connection(('127.0.0.1', 7020)) as server:
        server.sendall(line.encode())
        print(server.recv(99).decode().strip(), os.readlink('/run/krg/node'), memory == make(), flush=True)`;
const ECHO_SERVER = `import socket
listener = socket.create_server(('127.0.0.1', 7020)); print('listening', flush=True)
while True:
    with listener.accept()[0] as client: client.sendall(client.recv(99))`;

const hasNft = spawnSync('unshare', ['--net', NFT, 'add table inet probe']).status === 0;
if (!hasNft) console.warn('krg-skip-ok: nftables is unavailable; run scripts/setup-test');
const withFirewall: typeof test = hasNft ? withTun : test['skip'];

let lab: Lab;
const shell = (node: string, script: string): Promise<string> =>
  lab.output(node, ['sh', '-c', script], { cwd: '/' });
const loadRules = (node: string, rules: string): Promise<string> =>
  lab.output(node, [NFT, '-f', '-'], { stdin: `${rules}\n` });

beforeAll(async () => {
  lab = await sharedLab();
  await lab.spawn('n1', ['/usr/bin/python3', '-c', ECHO_SERVER], { cwd: '/' }).waitForOutput(/listening/);
});

afterAll(() => lab.stop());

beforeEach(() => Promise.all(NODES.map((node) => loadRules(node, FIREWALL))));
afterEach(async () => {
  await Promise.all(NODES.map((node) => loadRules(node, 'flush ruleset')));
  await shell('n1', 'rm -f /tmp/wall-*');
});

/** Returns the number of TCP and UDP packets that each node's firewall has dropped. */
function countDenied(): Promise<number[]> {
  const script = `${NFT} list counter inet wall denied | awk '/packets/ { print $2 }'`;
  return Promise.all(NODES.map(async (node) => Number.parseInt(await shell(node, script))));
}

async function startProgram(file: string, ...launcher: string[]): Promise<[TestProcess, number]> {
  const program = lab.spawn('n1', [...launcher, '/usr/bin/python3', '-c', PROGRAM, file], { cwd: '/' });
  return [program, Number((await program.waitForOutput(/^pid (\d+)$/m))[1])];
}

async function expectToWork(program: TestProcess, word: string, node: string): Promise<void> {
  program.stdin.write(`${word}\n`);
  expect((await program.waitForOutput(new RegExp(`^${word} .*\n`, 'm')))[0]).toBe(`${word} ${node} True\n`);
}

/** Adds a table that drops the node's new connections to `address`. */
const block = (node: string, address: string): Promise<string> =>
  loadRules(
    node,
    `table ip block { chain output { type filter hook output priority 0
      ip daddr ${address} tcp flags & (syn | ack) == syn drop; }; }`,
  );

withFirewall('migrates out, onward and home in every mode, with files, network and streams', async () => {
  const canPrecopy = (await lab.exec('n1', [PRECOPY, 'check'])).code === 0;
  const [program, pid] = await startProgram('/tmp/wall-migrated');
  const steps = [
    [canPrecopy ? 'precopy' : 'copy', 'n2'],
    ['postcopy', 'n3'],
    ['copy', 'n1'],
  ] as const;
  for (const [mode, node] of steps) {
    const trace = await shell('n1', `migrate --trace --mode ${mode} ${pid} ${node}`);
    expect(trace).toContain(`\n${mode}: requested explicitly`);
    await expectToWork(program, `at-${node}`, node);
    await eventually(
      () => shell(node, 'pgrep -c krg-pages || :'),
      (count) => count === '0',
    );
  }
  program.stdin.end();
  expect((await program.result()).code).toBe(0);
  expect(await shell('n1', 'cat /tmp/wall-migrated')).toBe('at-n2\nat-n3\nat-n1');
  expect(await countDenied()).toEqual([0, 0, 0]);
  await lab.exec('n2', ['bash', '-c', 'echo >/dev/udp/10.77.0.1/7700']);
  expect(await countDenied()).toEqual([0, 1, 0]); // the firewall is in effect
});

withFirewall('starts a program remotely, and sends its checkpoint home', async () => {
  const [program, pid] = await startProgram('/tmp/wall-launched', 'krgrun', '--node', 'n3');
  await expectToWork(program, 'launched', 'n3');
  await shell('n1', `checkpoint ${pid}`);
  expect(await shell('n1', `find /run/krg/lib/checkpoints/${pid} -name 'pages-*'`)).not.toBe('');
  await shell('n1', `checkpoint -r ${pid}`);
  expect(await locateProcess(lab, pid)).toBe('n3');
  program.stdin.end();
  expect((await program.result()).code).toBe(0);
  expect(await countDenied()).toEqual([0, 0, 0]);
});

withFirewall("reconnects a guest's files and network while the home agent is stopped", async () => {
  const [program] = await startProgram('/tmp/wall-stopped', 'krgrun', '--node', 'n2');
  await expectToWork(program, 'before', 'n2');
  // Only the connections that n1 has accepted. An earlier test file may have left a sandbox on n1 for n2's files.
  const list = "ss -Htnp dst 10.77.0.2 sport = :7700 | awk '/krg-(homefs|netproxy)/ { print $5 }'";
  const connections = async (): Promise<string[]> => (await shell('n1', list)).split('\n');
  const before = await connections();
  const ports = before.map((peer) => peer.replace(/.*:/, '')).join(', ');
  await shell('n1', `kill -STOP ${AGENT}`);
  try {
    await loadRules('n1', `insert rule inet wall input tcp sport { ${ports} } reject with tcp reset`);
    await eventually(
      connections,
      (now) => now.length === before.length && !now.some((peer) => before.includes(peer)),
    );
  } finally {
    await shell('n1', `kill -CONT ${AGENT}`);
  }
  await expectToWork(program, 'after', 'n2');
  program.stdin.end();
  await program.result();
});

withFirewall('keeps a slow peer connected while another machine floods the port', async () => {
  const slowPeer = `import socket, sys
peer = socket.create_connection(('10.77.0.1', 7700)); print('connected', flush=True); sys.stdin.readline()
peer.sendall(bytes([22, 3, 1, 0, 4, 99, 0, 0, 0])); print('record type', peer.recv(1)[0])`;
  const flood = `import socket, sys
print('ready', flush=True); sys.stdin.readline()
held = [socket.create_connection(('10.77.0.1', 7700)) for _ in range(600)]
try: held[300].recv(1)
except ConnectionResetError: print('evicted', flush=True)`;
  const attacker = lab.spawn('n3', ['/usr/bin/python3', '-c', flood]);
  await attacker.waitForOutput(/ready/);
  const peer = lab.spawn('n2', ['/usr/bin/python3', '-c', slowPeer]);
  await peer.waitForOutput(/connected/);
  attacker.stdin.end('\n');
  await attacker.waitForOutput(/evicted/);
  peer.stdin.end('\n');
  expect((await peer.result()).stdout).toContain('record type 21'); // a TLS alert, sent by the agent
});

withFirewall('names the nodes, the port and the cause if a data connection is blocked', async () => {
  const migrateSleep = (target: string, prefix = '') =>
    lab.exec(
      'n1',
      ['sh', '-c', `${prefix} sleep 100 <&- >&- 2>&- & ${untilExecuted('sleep')}; migrate $! ${target}`],
      {
        cwd: '/',
      },
    );
  expect((await migrateSleep('n3')).code).toBe(0); // so that the agents and the file server are connected
  await Promise.all([block('n2', '10.77.0.1'), block('n1', '10.77.0.3')]);
  // New groups make n2 connect to a new file server.
  const [files, memory] = await Promise.all([
    migrateSleep('n2', 'setpriv --reuid 65534 --regid 65534 --groups 4711'),
    migrateSleep('n3'),
  ]);
  const advice = 'Connection timed out. Check the firewall, or run `krgadm doctor`';
  expect(files.stderr).toContain(`n2 cannot connect to the file server on n1 (10.77.0.1:7700): ${advice}`);
  expect(memory.stderr).toContain(
    `n1 cannot connect to the memory transfer on n3 (10.77.0.3:7700): ${advice}`,
  );
  expect([files.code, memory.code]).toEqual([1, 1]);
});
