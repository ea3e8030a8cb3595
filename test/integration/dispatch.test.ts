// Tests krg-dispatch, which owns a node's one TCP port, together with a real endpoint (krg-netproxy). The
// test process takes the place of the agent.
import { execFile, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { chmodSync, readdirSync, readFileSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { promisify } from 'node:util';
import { DialingHelpers } from '../../agent/cluster/rpc/data-route';
import type { Peers } from '../../agent/cluster/rpc/peers';
import { probe } from '../../agent/cluster/rpc/probe';
import { isPortTaken } from '../../agent/platform/linux/listening-port';
import { Dispatcher } from '../../agent/platform/native/dispatcher';
import { decodeControl, encodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { dialEndpoint, NATIVE_DIRECTORY, preambleFor } from '../helpers/cluster-port';
import { eventually, scratchDirectory } from '../helpers/migration';
import { SandboxEndpoint } from '../helpers/sandbox';
import { freePort } from '../helpers/free-port';

const ROUTER_UID = 65_532;
const USER = { uid: 1234, gid: 1234 };
const CLIENT_HELLO = Buffer.from([22, 3, 1]);
const scratch = scratchDirectory();
const directory = join(scratch.path, 'endpoints');
const token = randomBytes(32);
let port: number;
let dispatcher: Dispatcher;
let endpoint: SandboxEndpoint;

// The stand-in for the agent echoes its input.
const startDispatcher = (): Promise<Dispatcher> =>
  Dispatcher.start({
    nativeDirectory: NATIVE_DIRECTORY,
    directory,
    address: '127.0.0.1',
    port,
    log: { error: () => undefined },
    accept: (socket) => void socket.pipe(socket),
  });

async function startEndpoint(
  key: Buffer,
  name: 'krg-homefs' | 'krg-netproxy' = 'krg-netproxy',
): Promise<SandboxEndpoint> {
  const home = await SandboxEndpoint.start('home', name);
  const settings = { transport: { endpoints: directory, token: key }, user: USER };
  const listen =
    name === 'krg-homefs'
      ? encodeControl('HomefsListen', settings)
      : encodeControl('NetproxyListen', settings);
  await home.request(FRAME.listen, listen, FRAME.listening);
  return home;
}

/** Returns the PIDs of this test's krg-dispatch processes that run as `uid`. */
function dispatchPids(uid: number): number[] {
  const { stdout } = spawnSync('pgrep', ['-U', String(uid), '-f', `krg-dispatch ${directory} `]);
  return stdout.toString().split('\n').filter(Boolean).map(Number);
}

const waitForProcesses = (uid: number, isExpected: (pids: number[]) => boolean): Promise<number[]> =>
  eventually(() => Promise.resolve(dispatchPids(uid)), isExpected);

/** Returns the inode of the socket that listens on the port, or an empty string. */
function listenerInode(): string {
  const local = `0100007F:${port.toString(16).toUpperCase().padStart(4, '0')}`;
  const rows = readFileSync('/proc/net/tcp', 'latin1')
    .split('\n')
    .map((line) => line.trim().split(/ +/));
  return rows.find((row) => row[1] === local && row[3] === '0A')?.[9] ?? '';
}

async function open(): Promise<Socket> {
  const socket = connect(port, '127.0.0.1').setNoDelay(true);
  await once(socket, 'connect');
  return socket.on('error', () => undefined);
}

/** Sends bytes on a new connection. Returns the reply in hexadecimal, or the error code. */
async function exchange(bytes: Buffer): Promise<string> {
  const socket = await open();
  socket.write(bytes);
  const reply = await once(socket, 'data').then(
    ([data]) => (data as Buffer).toString('hex'),
    (error: NodeJS.ErrnoException) => error.code ?? '',
  );
  socket.destroy();
  return reply;
}

const reachAgent = async (): Promise<void> => expect(await exchange(CLIENT_HELLO)).toBe('160301');
const reachEndpoint = async (): Promise<unknown> => (await dialEndpoint(port, 'netproxy', token)).destroy();

beforeAll(async () => {
  chmodSync(scratch.path, 0o755);
  port = await freePort();
  dispatcher = await startDispatcher();
  endpoint = await startEndpoint(token);
});

afterAll(async () => {
  await endpoint.end();
  dispatcher.close();
  for (const pid of [...dispatchPids(0), ...dispatchPids(ROUTER_UID)]) process.kill(pid, 'SIGKILL');
  scratch.remove();
});

test('passes TLS connections to the agent, and data connections to the endpoint that they name', async () => {
  await reachAgent();
  const plain = await open();
  for (const byte of preambleFor('netproxy', token)) {
    plain.write(Buffer.of(byte));
    await delay(1);
  }
  const pskCallback = () => ({ psk: token, identity: 'krg' });
  const secure = connectTls({ socket: plain, pskCallback, checkServerIdentity: () => undefined });
  await once(secure, 'secureConnect');
  const listOwners = async (): Promise<string> =>
    String(spawnSync('ss', ['-Htnp', `sport = :${port} and dport = :${plain.localPort}`]).stdout);
  // The router closes its copy of the socket only after it has passed the socket on.
  const owners = await eventually(listOwners, (text) => !text.includes('krg-dispatch'));
  expect(owners.match(/krg-\w+/g)).toEqual(['krg-netproxy']);
  secure.destroy();
});

test.each([
  ['an unknown token', preambleFor('netproxy', randomBytes(32))],
  ['another service', preambleFor('homefs', token)],
  ['another version', preambleFor('netproxy', token).fill('2', 3, 4)],
  ['another protocol', Buffer.from('GET /../../agent HTTP/1.1\r\n\r\n')],
])('resets a connection with %s', async (_name, bytes) => {
  expect(await exchange(bytes)).toBe('ECONNRESET');
});

test('serves real peers while idle connections wait, and closes the idle connections', async () => {
  const idle: Socket[] = [];
  for (let count = 0; count < 300; count++) idle.push((await open()).resume());
  await reachAgent();
  await reachEndpoint();
  const [router] = dispatchPids(ROUTER_UID);
  expect(readdirSync(`/proc/${router}/fd`).length).toBeLessThan(270);
  await eventually(
    () => Promise.resolve(idle.filter((socket) => !socket.destroyed).length),
    (count) => count === 0,
  );
});

test('loses no connection of a burst that exceeds the queue of the agent', async () => {
  const [parent = 0] = dispatchPids(0);
  process.kill(parent, 'SIGSTOP');
  const burst = Promise.all(Array.from({ length: 100 }, reachAgent));
  await reachEndpoint();
  process.kill(parent, 'SIGCONT');
  await burst;
});

test('hides the endpoints from local users, and confines the process that reads from the network', () => {
  const name = preambleFor('netproxy', token).subarray(4).toString('hex');
  expect(readdirSync(directory).sort()).toEqual(['agent', name].sort());
  expect(readFileSync('/proc/net/unix', 'latin1')).not.toContain(name);
  for (const uid of [1234, ROUTER_UID])
    for (const command of [`ls ${directory}`, `touch ${directory}/new`, `rm -f ${directory}/${name}`])
      expect(spawnSync('sh', ['-c', command], { uid, gid: uid, cwd: '/' }).stderr.toString()).toMatch(
        /denied/,
      );
  const [router] = dispatchPids(ROUTER_UID);
  expect(readFileSync(`/proc/${router}/status`, 'latin1')).toMatch(/^CapPrm:\s0+$[^]*^Seccomp:\s2$/m);
  expect(readdirSync(`/proc/${router}/root`).sort()).toEqual(['agent', name].sort());
});

test('removes the sockets of dead endpoints', async () => {
  for (let round = 0; round < 3; round++) {
    const other = await startEndpoint(randomBytes(32));
    await other.end();
    await eventually(
      () => Promise.resolve(other.pids()),
      (pids) => pids.length === 0,
    );
  }
  expect(readdirSync(directory)).toHaveLength(3); // the agent, `endpoint`, and the latest dead endpoint
  await reachEndpoint();
});

test.each([
  ['krg-homefs', 'HomefsConnect'],
  ['krg-netproxy', 'NetproxyConnect'],
] as const)(
  '%s reports why it cannot connect, and follows a node to a new address',
  async (name, message) => {
    const key = randomBytes(32);
    const [home, remote] = [await startEndpoint(key, name), await SandboxEndpoint.start('remote', name)];
    const transport = { address: { host: '127.0.0.2', port }, token: key };
    const request = encodeControl(message, { transport, user: USER, name: 'elsewhere' });
    const reason = await remote.request(FRAME.connect, request, FRAME.disconnected);
    expect(decodeControl('Failure', reason).reason).toBe('Connection refused');
    const peers = Object.assign(new EventEmitter(), { nodes: [{ id: 1, address: '127.0.0.2', port }] });
    new DialingHelpers(peers as unknown as Peers).add(remote.link, 1);
    const connected = remote.receive(FRAME.connected);
    peers.nodes = [{ id: 1, address: '127.0.0.1', port }];
    peers.emit('changed');
    await connected;
    await remote.end();
    await home.end();
  },
);

test('keeps the port and the data connections while no agent runs, and for the next agent', async () => {
  const inode = listenerInode();
  expect(await isPortTaken('127.0.0.1', port)).toBe(true);
  dispatcher.close();
  await waitForProcesses(0, (pids) => pids.length === 0);
  expect(await exchange(CLIENT_HELLO)).toBe('ECONNRESET');
  await reachEndpoint();
  // `krgadm doctor` and `krgadm init` see a stopped agent, and a port that the next agent can use.
  expect(await probe('127.0.0.1', port)).toEqual({ failure: 'refused' });
  expect(await isPortTaken('127.0.0.1', port)).toBe(false);
  dispatcher = await startDispatcher();
  await reachAgent();
  await reachEndpoint();
  expect(dispatchPids(ROUTER_UID)).toHaveLength(1);
  expect(listenerInode()).toBe(inode);
});

test('does not spin on a connection that is readable but has only an urgent byte', async () => {
  const [router = 0] = await waitForProcesses(ROUTER_UID, (pids) => pids.length === 1);
  const cpuSeconds = (): number =>
    Number(readFileSync(`/proc/${router}/schedstat`, 'latin1').split(' ')[0]) / 1e9;
  const before = cpuSeconds();
  await promisify(execFile)('python3', [join(__dirname, '../fixtures/urgent-byte.py'), String(port)]);
  expect(cpuSeconds() - before).toBeLessThan(1); // a spinning router uses the connection's whole 5 s
});

test.each([
  ['the router', [ROUTER_UID]],
  ["the agent's child", [0]],
  ['both processes', [0, ROUTER_UID]],
])('recovers after a kill of %s', async (_name, uids) => {
  const inode = listenerInode();
  const [router] = dispatchPids(ROUTER_UID);
  for (const pid of uids.flatMap(dispatchPids)) process.kill(pid, 'SIGKILL');
  await waitForProcesses(ROUTER_UID, (pids) => pids.length === 1 && pids[0] !== router);
  await reachAgent();
  await reachEndpoint();
  expect(listenerInode() === inode).toBe(uids.length === 1);
});

test('frees the port on request, and says so if another program has taken the port', async () => {
  dispatcher.release();
  for (const uid of [0, ROUTER_UID]) await waitForProcesses(uid, (pids) => pids.length === 0);
  const other = createServer().listen(port, '127.0.0.1');
  await once(other, 'listening');
  await expect(startDispatcher()).rejects.toThrow(
    `cannot listen on 127.0.0.1:${port}: Address already in use`,
  );
  other.close();
});
