// Tests what an untrusted node can reach through a restricted network proxy, by sending raw messages. Each
// attempt also runs against an unrestricted proxy, where the attempt must succeed. Also tests that every process
// of krg-homefs and krg-netproxy has a system call allowlist.
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo, type Server } from 'node:net';
import { constants, networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { encodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { clusterPort, NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { injectSyscall } from '../helpers/inject-syscall';
import { scratchDirectory } from '../helpers/migration';
import { ProxiedNetwork, UID } from '../helpers/netproxy';
import { encodeUint64, MESSAGE, RawNetwork, serviceEndpoints } from '../helpers/raw-network';
import { PYTHON, Sandbox, SandboxEndpoint } from '../helpers/sandbox';
import { freePort } from '../helpers/free-port';

const { ECONNREFUSED, EHOSTUNREACH } = constants.errno;
const [TCP, UDP, DNS_PORT, AF_UNIX, SOCK_STREAM] = [6, 17, 53, 1, 1];
const [RESOLVER, OTHER_LOOPBACK] = ['127.53.0.1', '127.53.0.2'];
const PRIVATE_FILES =
  'mount --bind "$0/run" /run && cp "$0/resolv.conf" /run && mount --bind /run/resolv.conf /etc/resolv.conf && exec "$@"';
const PRINT_LOG = `
import os, socket, sys
log = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
log.bind(sys.argv[1]); os.chmod(sys.argv[1], 0o666); os.write(1, b'ready')
os.write(1, log.recv(100))`;
const scratch = scratchDirectory();
const proxies: { home: SandboxEndpoint; client: RawNetwork }[] = [];
const servers: (Server | Socket)[] = [];
let [restricted, unrestricted] = [] as unknown as [RawNetwork, RawNetwork];
let lastFlow = 0;

async function startProxy(filterAddresses: boolean): Promise<RawNetwork> {
  const prefix = ['unshare', '--mount', 'sh', '-c', PRIVATE_FILES, scratch.path];
  const home = await SandboxEndpoint.start('home', 'krg-netproxy', prefix);
  const [token, { port, endpoints }] = [randomBytes(32), await clusterPort()];
  const settings = { transport: { endpoints, token }, user: { uid: UID, gid: UID }, filterAddresses };
  await home.request(FRAME.listen, encodeControl('NetproxyListen', settings), FRAME.listening);
  const client = await RawNetwork.connect(port, token);
  proxies.push({ home, client });
  await request(client, MESSAGE.hello, encodeUint64(7));
  return client;
}

beforeAll(async () => {
  mkdirSync(join(scratch.path, 'run/systemd/journal'), { recursive: true });
  writeFileSync(join(scratch.path, 'resolv.conf'), `nameserver ${RESOLVER}\n`);
  [restricted, unrestricted] = [await startProxy(true), await startProxy(false)];
});
afterAll(async () => {
  for (const server of servers) server.close();
  for (const { home, client } of proxies) {
    client.socket.destroy();
    home.kill(0);
  }
  scratch.remove();
});

async function request(
  client: RawNetwork,
  type: number,
  body: Buffer,
  replyType = type,
  flow = 0,
): Promise<Buffer> {
  const reply = client.receive(replyType, [flow]);
  client.send(type, flow, body);
  return (await reply)[0] ?? Buffer.alloc(0);
}

/** Encodes a `struct address`. An IPv6 address is given as 32 hexadecimal digits. */
function encodeAddress(host: string, port: number): Buffer {
  const bytes = host.includes('.') ? Buffer.from(host.split('.').map(Number)) : Buffer.from(host, 'hex');
  return Buffer.concat([Buffer.of(bytes.length === 4 ? 4 : 6, 0, port >> 8, port & 255), bytes], 20);
}

const endpointsTo = (host: string, port: number, sourcePort = 0, source = '127.0.0.1'): Buffer =>
  Buffer.concat([encodeAddress(source, sourcePort), encodeAddress(host, port)]);
const connect = async (client: RawNetwork, endpoints: Buffer): Promise<number> =>
  (await request(client, MESSAGE.connect, endpoints, MESSAGE.opened, (lastFlow += 2))).readUInt32LE();

async function listen(address: object): Promise<Server> {
  const server = createServer((socket) => socket.on('error', () => undefined).resume()).listen(address);
  servers.push(server);
  await once(server, 'listening');
  return server;
}

const ownAddresses = Object.values(networkInterfaces())
  .flatMap((addresses) => addresses ?? [])
  .flatMap(({ address, family }) => (family === 'IPv4' ? [address] : []));
const mapped = (host: string): string =>
  `ffff${Buffer.from(host.split('.').map(Number)).toString('hex')}`.padStart(32, '0');
const IPV4_OF_HOME = [...ownAddresses, OTHER_LOOPBACK, '0.0.0.0'];

test('connects to no address of the home node', async () => {
  const { port } = (await listen({ host: '::', port: 0 })).address() as AddressInfo;
  for (const host of [...IPV4_OF_HOME, ...IPV4_OF_HOME.map(mapped), '1'.padStart(32, '0'), '0'.repeat(32)]) {
    const endpoints = endpointsTo(host, port);
    const results = [await connect(unrestricted, endpoints), await connect(restricted, endpoints)];
    expect([host, ...results]).toEqual([host, 0, ECONNREFUSED]);
  }
});

test('reaches port 53 of the configured resolver only, from an address and port that the home node picks', async () => {
  const resolver = await listen({ host: RESOLVER, port: DNS_PORT });
  await listen({ host: OTHER_LOOPBACK, port: DNS_PORT });
  const accepted = once(resolver, 'connection');
  expect(await connect(restricted, endpointsTo(RESOLVER, DNS_PORT, 5432, '127.9.9.9'))).toBe(0);
  const [{ remoteAddress, remotePort }] = (await accepted) as [{ remoteAddress: string; remotePort: number }];
  expect([remoteAddress === '127.9.9.9', remotePort === 5432]).toEqual([false, false]);
  const other = endpointsTo(OTHER_LOOPBACK, DNS_PORT);
  expect([await connect(unrestricted, other), await connect(restricted, other)]).toEqual([0, ECONNREFUSED]);
});

test('sends no datagram to the home node, and none from a port of its choice', async () => {
  const [service, resolver] = [createSocket('udp4'), createSocket('udp4')];
  servers.push(service, resolver);
  await Promise.all([
    once(service.bind(0), 'listening'),
    once(resolver.bind(DNS_PORT, RESOLVER), 'listening'),
  ]);
  const [received, query, sourcePort] = [once(service, 'message'), once(resolver, 'message'), 25_353];
  const send = (client: RawNetwork, host: string, port: number, text: string): void =>
    client.send(MESSAGE.datagram, 0, Buffer.concat([endpointsTo(host, port, sourcePort), Buffer.from(text)]));
  for (const host of IPV4_OF_HOME) send(restricted, host, service.address().port, 'restricted');
  send(restricted, RESOLVER, DNS_PORT, 'query');
  const [, sender] = (await query) as [Buffer, AddressInfo];
  send(unrestricted, '127.0.0.1', service.address().port, 'unrestricted');
  expect(String((await received)[0])).toBe('unrestricted');
  expect(sender.port).not.toBe(sourcePort);
  const answer = restricted.receive(MESSAGE.datagram, [0]);
  await new Promise((resolve) => service.send('from a local client', sender.port, '127.0.0.1', resolve));
  resolver.send('answer', sender.port, sender.address);
  expect(String((await answer)[0]?.subarray(40))).toBe('answer');
});

test('pings no address of the home node', async () => {
  const echo = Buffer.concat([endpointsTo('127.0.0.1', 0), Buffer.of(8, 0, 0, 0, 0, 0, 0, 1)]);
  const error = (await request(restricted, MESSAGE.echo, echo, MESSAGE.echoError)).readUInt32LE();
  expect(error).toBe(EHOSTUNREACH);
});

test.each([TCP, UDP])('binds no port of the home node for protocol %i, and lists none', async (protocol) => {
  const number = await freePort();
  const ports = ['127.0.0.1', '0.0.0.0'].map((host) =>
    Buffer.concat([encodeAddress(host, number), Buffer.of(protocol, 0)]),
  );
  const bindsAny = async (client: RawNetwork): Promise<boolean> => {
    const bound = await request(client, MESSAGE.ports, Buffer.concat(ports));
    return ports.some((port) => bound.includes(port));
  };
  expect([await bindsAny(restricted), await bindsAny(unrestricted)]).toEqual([false, true]);
  expect((await request(restricted, MESSAGE.usedPorts, Buffer.alloc(0))).readUInt32LE(8)).toBe(0);
});

test("reaches neither the home node's syslog nor its other Unix sockets", async () => {
  const log = spawn(PYTHON, ['-c', PRINT_LOG, join(scratch.path, 'run/systemd/journal/dev-log')]);
  await once(log.stdout, 'data');
  await listen({ path: join(scratch.path, 'run/service') });
  chmodSync(join(scratch.path, 'run/service'), 0o666);
  const logged = once(log.stdout, 'data');
  restricted.send(MESSAGE.log, 0, Buffer.from('restricted'));
  const services = String(await request(restricted, MESSAGE.services, Buffer.alloc(0)));
  unrestricted.send(MESSAGE.log, 0, Buffer.from('unrestricted'));
  expect([String((await logged)[0]), services]).toEqual(['unrestricted', '']);
  const service = serviceEndpoints('service');
  expect([await connect(unrestricted, service), await connect(restricted, service)]).toEqual([
    0,
    ECONNREFUSED,
  ]);
});

test('keeps a compromised restricted proxy from listening and from opening files or Unix sockets', () => {
  const attack = (pid: string): string[] => [
    injectSyscall(pid, 'socket', AF_UNIX, SOCK_STREAM, 0),
    injectSyscall(pid, 'listen', 0, 1),
    injectSyscall(pid, 'openat', 0, '/etc/passwd', 0),
  ];
  // The endpoint and its broker.
  expect(proxies[0]?.home.pids().flatMap(attack)).toEqual(Array<string>(6).fill('ENOSYS'));
});

describe('in a network namespace', () => {
  const program = join(scratch.path, 'confined-netproxy');
  const devices = { uplink: 'veth', cluster: 'veth', docker0: 'bridge', pod: 'veth' };
  const setup = [
    'ip link set lo up',
    ...Object.entries(devices).flatMap(([name, kind], index) => [
      `ip link add ${name} up type ${kind}${kind === 'veth' ? ` peer name ${name}-peer` : ''}`,
      ...(kind === 'veth' ? [`ip link set ${name}-peer up`] : []),
      `ip address add 10.${index}.0.1/24 dev ${name}`,
      `ip address add fd0${index}::1/64 dev ${name} nodad`,
    ]),
    'ip route add default via 10.0.0.2',
    'ip route add default via fd00::2',
  ];
  const run = (...args: string[]): string[] => {
    const command = [
      'sh',
      '-ec',
      `${setup.join('\n')}; exec "$@"`,
      'sh',
      program,
      join(scratch.path, 'ends'),
    ];
    return execFileSync('unshare', ['--net', ...command, ...args], { encoding: 'utf8' })
      .trimEnd()
      .split('\n');
  };

  beforeAll(() => {
    const objects = ['netproxy/home/address-filter.o', 'netproxy/home/broker.o', 'netproxy/syscalls.o'];
    const inputs = [...objects, 'transport/endpoint-socket.o', 'shared.a'].map((path) =>
      join(NATIVE_DIRECTORY, 'objects', path),
    );
    const flags = [
      '-D_GNU_SOURCE',
      '-I',
      join(NATIVE_DIRECTORY, '..'),
      '-I',
      NATIVE_DIRECTORY,
      '-o',
      program,
    ];
    const source = join(__dirname, '../fixtures/confined-netproxy.c');
    execFileSync('gcc', [...flags, source, ...inputs, '-lseccomp', '-lprotobuf-c']);
  });

  test('a compromised restricted proxy reaches no service on loopback', () => {
    const attempts = [
      'connect',
      'sendto',
      'sendmsg',
      'fastopen',
      'syslog',
      'broker',
      'bind',
      'device',
      'route',
    ];
    expect(run()).toEqual([...attempts.map((name) => `${name} failed`), 'earlier connection succeeded']);
  });

  test("the broker admits other machines, but neither the home's containers nor metadata services", () => {
    const machines = ['10.0.0.9', '10.1.0.9', '198.51.100.1', 'fd01::9', '2001:db8:1::1', '::ffff:10.0.0.9'];
    const containers = ['10.2.0.9', '10.3.0.9', 'fd02::9', 'fd03::9', '::ffff:10.2.0.9'];
    const metadata = ['169.254.169.254', '100.100.100.200', '168.63.129.16', 'fd00:ec2::254', 'fd20:ce::254'];
    expect(run('cluster', ...machines, ...containers, ...metadata)).toEqual(machines);
  });
});

test('denies an unlisted system call in every process of krg-homefs and krg-netproxy', async () => {
  const [sandbox, network] = [await Sandbox.open({ uid: UID }), await ProxiedNetwork.open()];
  try {
    const ends = [sandbox.home, sandbox.remote, network.home, network.remote];
    const results = ends.map((end) => end.pids().map((pid) => injectSyscall(pid, 'uname', 0)));
    expect(results).toEqual([3, 4, 1, 3].map((count) => Array<string>(count).fill('ENOSYS')));
  } finally {
    await Promise.all([sandbox.close(), network.close()]);
  }
});
