// Tests krg-netproxy, which gives migrated processes the network of their home node: outgoing connections
// originate on the home node, and listening ports are bound there. The test machine is the home node, a
// network namespace plays the sandbox on the remote node, and all traffic uses the loopback interface.
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import { createInterface } from 'node:readline';
import { stopEndpoint } from '../../agent/migration/sandbox/endpoint';
import { encodeControl } from '../../agent/platform/wire/control';
import { FRAME } from '../../agent/platform/wire/frames';
import { waitForClose } from '../../agent/platform/native/native-link';
import { clusterPort } from '../helpers/cluster-port';
import { eventually } from '../helpers/eventually';
import { holderOf } from '../helpers/netproxy';
import { collectOutput, SandboxEndpoint, loopback, TcpProxy } from '../helpers/sandbox';
import { withTun } from '../helpers/tun';
import { isSanitized } from '../helpers/sanitizers';

const UID = 1234; // unused on the test machine
const SETPRIV_ARGS = ['--reuid', String(UID), '--regid', String(UID), '--clear-groups'];
const HOME_ADDRESS = '127.77.7.7'; // the home node's address, as seen inside the sandbox

let home: SandboxEndpoint;
let remote: SandboxEndpoint;
let wire: TcpProxy;
let holder: ChildProcess;

beforeAll(async () => {
  const token = randomBytes(32);
  home = await SandboxEndpoint.start('home', 'krg-netproxy');
  const { port, endpoints } = await clusterPort();
  await home.request(
    FRAME.listen,
    encodeControl('NetproxyListen', {
      transport: { endpoints, token },
      user: { uid: UID, gid: UID },
    }),
    FRAME.listening,
  );
  wire = await TcpProxy.to(port);
  holder = spawn('unshare', ['--net', 'sh', '-c', 'echo ready; exec sleep infinity']);
  await once(holder.stdout ?? holder, 'data');
  remote = await SandboxEndpoint.start('remote', 'krg-netproxy');
  const linked = remote.receive(FRAME.connected);
  await remote.request(
    FRAME.connect,
    encodeControl('NetproxyConnect', {
      transport: { address: loopback(wire.port), token },
      sandboxHolder: holderOf(holder),
      homeAddresses: [HOME_ADDRESS, 'fd00::7'],
    }),
    FRAME.sandbox,
  );
  await linked;
});
afterAll(async () => {
  wire.close();
  // An ordinary shutdown would wait a minute for the connections that the tests have left open.
  for (const { link } of [remote, home]) stopEndpoint(link, true);
  await Promise.all([remote, home].map(({ link }) => waitForClose(link)));
  holder.kill('SIGKILL');
});

/** Starts a Python script in the sandbox's network namespace, as the sandbox's user. */
function startInSandbox(script: string, ...args: readonly (string | number)[]): ChildProcess {
  const python = ['/usr/bin/python3', '-c', `import os, socket, sys\n${script}`, ...args.map(String)];
  return spawn('nsenter', ['--target', String(holder.pid), '--net', 'setpriv', ...SETPRIV_ARGS, ...python], {
    cwd: '/',
  });
}
const runInSandbox = (script: string, ...args: readonly (string | number)[]): Promise<string> =>
  collectOutput(startInSandbox(script, ...args));

async function serve(address: string, onConnection: (socket: Socket) => void): Promise<[Server, number]> {
  const server = createServer({ allowHalfOpen: true }, onConnection).listen(0, address);
  await once(server, 'listening');
  return [server, (server.address() as AddressInfo).port];
}

/** Returns the total resident memory of the home endpoint's processes. */
function homeRssMib(): number {
  const sizes = home
    .pids()
    .map((pid) => /^VmRSS:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
  return sizes.reduce((sum, size) => sum + Number(size) / 1024, 0);
}

const CLIENT_SCRIPT = `
made = socket.create_connection((sys.argv[1], int(sys.argv[2])), 20)
print(made.getsockname()[1], made.recv(99).decode())`;

withTun.each(['127.0.0.1', '::1'])(
  "connects to the home node's services at %s from the source port that the process sees",
  async (address) => {
    const [server, port] = await serve(address, (socket) => socket.end(String(socket.remotePort)));
    expect(await runInSandbox(CLIENT_SCRIPT, address, port)).toMatch(/^(\d+) \1\n$/);
    server.close();
  },
);

withTun('reports connection errors as the home node would', async () => {
  const attempt = `
for place in (('127.0.0.1', 1), ('::1', 1), ('127.0.0.1', 9)):
    made = socket.socket(socket.AF_INET6 if ':' in place[0] else socket.AF_INET, socket.SOCK_DGRAM if place[1] == 9 else socket.SOCK_STREAM)
    made.settimeout(20)
    try:
        made.connect(place); made.send(b'x'); made.recv(1)
    except OSError as error: print(error.strerror)`;
  expect(await runInSandbox(attempt)).toBe('Connection refused\n'.repeat(3));
});

withTun(
  'delivers every byte exactly once although the link breaks',
  async () => {
    const [server, port] = await serve('127.0.0.1', (socket) => {
      const sum = createHash('sha256');
      socket.on('data', (data) => sum.update(data)).on('end', () => socket.end(sum.digest('hex')));
    });
    const send = `
import hashlib, time
made = socket.create_connection(('127.0.0.1', int(sys.argv[1])), 60); sum = hashlib.sha256()
for i in range(160):
    data = os.urandom(65536) * 4; sum.update(data); made.sendall(data)
    if i % 40 == 0: print('sent', flush=True); time.sleep(0.2)
made.shutdown(socket.SHUT_WR)
print(made.recv(99, socket.MSG_WAITALL).decode() == sum.hexdigest(), made.recv(9))`;
    const sender = startInSandbox(send, port);
    sender.stdout?.on('data', (output: Buffer) => String(output).includes('sent') && wire.disconnect(true));
    expect((await collectOutput(sender)).split('\n').at(-2)).toBe("True b''");
    server.close();
  },
  90_000,
);

withTun(
  'leaks no memory on the home node when the link breaks repeatedly',
  async () => {
    const data = Buffer.alloc(1 << 20);
    const [server, port] = await serve('127.0.0.1', (socket) => {
      const writeNext = (): void => void socket.write(data, (error) => error ?? writeNext());
      socket.on('error', () => undefined);
      writeNext();
    });
    const read = `
import time
made = socket.create_connection(('127.0.0.1', int(sys.argv[1])), 60)
for _ in range(60): made.recv(1 << 21, socket.MSG_WAITALL); print('read', flush=True); time.sleep(0.02)`;
    const before = homeRssMib();
    const reader = startInSandbox(read, port);
    let disconnects = 0;
    reader.stdout?.on('data', () => {
      disconnects += 1;
      wire.disconnect(true);
    });
    await once(reader, 'close');
    expect(disconnects).toBeGreaterThan(30);
    if (!isSanitized) expect(homeRssMib() - before).toBeLessThan(4);
    server.close();
  },
  90_000,
);

withTun('relays datagrams in both directions, including from a new sender', async () => {
  const server = createSocket('udp4').bind(0, '127.0.0.1');
  await once(server, 'listening');
  server.on('message', (data, { port }) => server.send(`${data.length} from ${port}`, port, '127.0.0.1'));
  const request = `
made = socket.socket(type=socket.SOCK_DGRAM); made.settimeout(0.5); said = ''
while said == '': # retry: a datagram is lost if the link is still down after the previous test
    made.sendto(b'x' * 5000, ('127.0.0.1', int(sys.argv[1])))
    try: said = made.recv(99).decode()
    except TimeoutError: pass
made.settimeout(20)
print(said, flush=True)
data = b''
while data != b'hello': data, who = made.recvfrom(99) # skips the replies to repeated datagrams
made.sendto(data + b' yourself', who)`;
  const program = startInSandbox(request, server.address().port);
  const [output] = (await once(program.stdout ?? program, 'data')) as [Buffer];
  expect(String(output)).toMatch(/^5000 from \d+/);
  const port = String(output).trim().split(' ').at(-1);
  const client = createSocket('udp4');
  client.send('hello', Number(port), '127.0.0.1');
  expect(String(((await once(client, 'message')) as [Buffer])[0])).toBe('hello yourself');
  client.close();
  server.close();
});

withTun('delivers the reply to a datagram whose source port is in use on the home node', async () => {
  const [portOwner, server] = [
    createSocket('udp4').bind(0, '0.0.0.0'),
    createSocket('udp4').bind(0, '127.0.0.1'),
  ];
  await Promise.all([once(portOwner, 'listening'), once(server, 'listening')]);
  server.on('message', (_, { port }) => server.send('heard', port, '127.0.0.1'));
  const request = `
made = socket.socket(type=socket.SOCK_DGRAM); made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
made.bind(('0.0.0.0', int(sys.argv[2]))); made.settimeout(20)
made.sendto(b'x', ('127.0.0.1', int(sys.argv[1]))); print(made.recv(99).decode())`;
  expect(await runInSandbox(request, server.address().port, portOwner.address().port)).toBe('heard\n');
  portOwner.close();
  server.close();
});

withTun('binds a listening port exclusively on the home node', async () => {
  const listen = `
made = socket.create_server(('0.0.0.0', 0)); print(made.getsockname()[1], flush=True)
for _ in range(3):
    other, who = made.accept(); other.sendall(f'{who[0]} {who[1]}'.encode()); other.close()`;
  const program = startInSandbox(listen);
  const closed = once(program, 'close');
  const port = Number(((await once(program.stdout ?? program, 'data')) as [Buffer])[0]);
  const request = async (): Promise<string | undefined> => {
    const socket = connect(port, '127.0.0.1');
    return Promise.race([once(socket, 'data'), once(socket, 'error').then(() => undefined)]).then(
      (reply) => reply && `${String(reply[0])} ${socket.localPort}`,
      () => undefined,
    );
  };
  expect(await eventually(request, (reply) => reply !== undefined)).toMatch(/^127\.0\.0\.1 (\d+) \1$/);
  const portOwner = createServer().listen(port, '0.0.0.0');
  expect(((await once(portOwner, 'error')) as [NodeJS.ErrnoException])[0].code).toBe('EADDRINUSE');
  expect(await runInSandbox(CLIENT_SCRIPT, '127.0.0.1', port)).toMatch(/^(\d+) 127\.0\.0\.1 \1\n$/);
  expect(await runInSandbox(CLIENT_SCRIPT, HOME_ADDRESS, port)).toMatch(/^(\d+) 127\.0\.0\.1 \1\n$/);
  await closed;
  await eventually(request, (reply) => reply === undefined);
});

withTun.each(['127.0.0.1', '::1'])(
  'accepts connections at %s as soon as listen returns, and refuses them as soon as close returns',
  async (address) => {
    const cycle = `
import errno, select
family = socket.AF_INET6 if ':' in sys.argv[1] else socket.AF_INET
results = set()
def call(place):
    with socket.socket(family) as made: return errno.errorcode.get(made.connect_ex(place), 'connected')
for _ in range(50):
    with socket.create_server((sys.argv[1], 0), family=family) as server:
        place = server.getsockname(); result = call(place), len(select.select([server], [], [], 0)[0])
    results.add((*result, call(place)))
print(results)`;
    expect(await runInSandbox(cycle, address)).toBe("{('connected', 1, 'ECONNREFUSED')}\n");
  },
);

withTun("uses keepalive on the home node if, and only if, the process's socket does", async () => {
  const [server, port] = await serve('127.0.0.1', (socket) => socket.on('error', () => undefined).resume());
  const client = startInSandbox(
    `
plain, probing = (socket.create_connection(('127.0.0.1', int(sys.argv[1]))) for _ in range(2))
probing.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 600)
probing.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1); sys.stdin.read()`,
    port,
  );
  try {
    const sockets = await eventually(
      () => Promise.resolve(execFileSync('ss', ['-tnoH', `dport = :${port}`], { encoding: 'utf8' })),
      (listing) => listing.includes('keepalive'),
    );
    expect(sockets.match(/keepalive,\d+min/g)).toEqual([expect.stringMatching(/,(9|10)min$/)]);
  } finally {
    client.stdin?.end();
    await once(client, 'exit');
    server.close();
  }
});

withTun('makes more short connections to one server than the sandbox has ephemeral ports', async () => {
  const range = '/proc/sys/net/ipv4/ip_local_port_range';
  const asRoot = (line: string): string =>
    execFileSync('nsenter', ['-n', '-t', String(holder.pid), 'sh', '-c', line], { encoding: 'utf8' });
  const [server, port] = await serve('127.0.0.1', (socket) => socket.on('end', () => socket.end()).resume());
  const connections = `
own = socket.create_server(('127.0.0.1', 0))
for _ in range(400):
    with socket.create_connection(('127.0.0.1', int(sys.argv[1]))) as made: made.shutdown(socket.SHUT_WR); made.recv(1)
    socket.create_connection(own.getsockname()).close()
    with own.accept()[0] as accepted: accepted.recv(1)
print('done')`;
  const original = asRoot(`cat ${range}; echo 63000 63299 > ${range}`).trim();
  try {
    expect(await runInSandbox(connections, port)).toBe('done\n');
  } finally {
    asRoot(`echo ${original} > ${range}`);
    server.close();
  }
});

withTun("changes the home node's ports before a connection can announce the change", async () => {
  const [server, port] = await serve('127.0.0.1', (socket) => {
    let previous = 1;
    socket.on('end', () => socket.end());
    socket.on('data', (data) => {
      const listening = execFileSync('ss', ['-ltnH'], { encoding: 'utf8' });
      socket.write([Number(data), previous].map((at) => listening.includes(`127.0.0.1:${at} `)).join());
      previous = Number(data);
    });
  });
  // One port replaces another, so the number of sockets never changes.
  const announce = `
made = socket.create_connection(('127.0.0.1', int(sys.argv[1]))); server = socket.socket(); results = set()
for _ in range(20):
    previous, server = server, socket.create_server(('127.0.0.1', 0)); previous.close()
    made.send(b'%d' % server.getsockname()[1]); results.add(made.recv(99))
print(results)`;
  expect(await runInSandbox(announce, port)).toBe("{b'true,false'}\n");
  server.close();
});

withTun.each([
  ['127.0.0.1', 65_507],
  ['::1', 65_527],
])('carries the largest datagram to %s and back', async (address, size) => {
  const server = createSocket(address.includes(':') ? 'udp6' : 'udp4').bind(0, address);
  await once(server, 'listening');
  server.on('message', (data, from) => server.send(data, from.port, from.address));
  const request = `
made = socket.socket(socket.AF_INET6 if ':' in sys.argv[1] else socket.AF_INET, socket.SOCK_DGRAM)
made.settimeout(20); data = os.urandom(int(sys.argv[3]))
made.sendto(data, (sys.argv[1], int(sys.argv[2]))); print(made.recv(70000) == data)`;
  expect(await runInSandbox(request, address, server.address().port, size)).toBe('True\n');
  server.close();
});

withTun.each(['127.0.0.1', '::1', 'fd00::7'])(
  'delivers a datagram to %s inside the sandbox before send returns',
  async (address) => {
    const exchange = `
family = socket.AF_INET6 if ':' in sys.argv[1] else socket.AF_INET
for _ in range(50):
    one, other = (socket.socket(family, socket.SOCK_DGRAM) for _ in range(2)); other.bind((sys.argv[1], 0))
    one.sendto(b'x', other.getsockname()); data, who = other.recvfrom(9, socket.MSG_DONTWAIT)
    other.sendto(data * 9000, who); assert len(one.recv(70000, socket.MSG_DONTWAIT)) == 9000
print('delivered')`;
    expect(await runInSandbox(exchange, address)).toBe('delivered\n');
  },
);

/** Sends an urgent byte between ordinary data, and prints what arrives from the other end. */
const EXCHANGE_URGENT = `
import select
def send(made): made.send(b'ab'); made.send(b'!', socket.MSG_OOB); made.send(b'cd')
def receive(made):
    select.select([], [], [made], 10); urgent = made.recv(1, socket.MSG_OOB)
    return urgent, made.recv(9), made.recv(9)`;

withTun('relays urgent data to the home node, from the home node and inside the sandbox', async () => {
  const server = `import socket\n${EXCHANGE_URGENT}
made = socket.create_server(('127.0.0.1', 0)); print(made.getsockname()[1], flush=True)
other = made.accept()[0]; send(other); print(*receive(other))`;
  const atHome = spawn('/usr/bin/python3', ['-c', server]);
  const port = Number(((await once(atHome.stdout, 'data')) as [Buffer])[0]);
  const homeOutput = collectOutput(atHome);
  const client = `${EXCHANGE_URGENT}
made = socket.create_connection(('127.0.0.1', int(sys.argv[1]))); print(*receive(made)); send(made)
server = socket.create_server(('127.0.0.1', 0)); one = socket.create_connection(server.getsockname())
send(one); print(*receive(server.accept()[0]))`;
  const expected = "b'!' b'ab' b'cd'\n";
  expect(await runInSandbox(client, port)).toBe(expected.repeat(2));
  expect((await homeOutput).trimStart()).toBe(expected);
});

withTun("binds only the home node's addresses, including those that the agent did not name", async () => {
  const attempt = `
import errno
try: socket.socket().bind((sys.argv[1], 0)); print('bound')
except OSError as error: print(errno.errorcode[error.errno])`;
  expect(await runInSandbox(attempt, '203.0.113.77')).toBe('EADDRNOTAVAIL\n');
  const own = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  for (const { address } of own.filter(({ family }) => family === 'IPv4').slice(0, 2))
    await eventually(
      () => runInSandbox(attempt, address),
      (output) => output === 'bound\n',
    );
});

withTun('keeps the data of a connection inside the sandbox away from the home node', async () => {
  const transfer = `
import subprocess, threading
server = socket.create_server(('127.0.0.1', 0)); one = socket.create_connection(server.getsockname())
other = server.accept()[0]; data = os.urandom(8 << 20)
for source, target in (one, other), (other, one):
    threading.Thread(target=source.sendall, args=(data,)).start()
    assert target.recv(len(data), socket.MSG_WAITALL) == data
print(server.getsockname()[1], flush=True); input(); one.close(); assert other.recv(1) == b''; print('closed')`;
  const program = startInSandbox(transfer);
  const port = Number(((await once(program.stdout ?? program, 'data')) as [Buffer])[0]);
  const atHome = execFileSync('ss', ['-tiH', `sport = :${port} or dport = :${port}`], { encoding: 'utf8' });
  const output = collectOutput(program);
  program.stdin?.end('\n');
  expect(atHome.match(/ESTAB/g)).toHaveLength(2);
  expect(atHome).not.toMatch(/bytes_received:\d{7}/);
  expect((await output).trim()).toBe('closed');
});

/**
 * Runs `script` in the sandbox. The endpoint is stopped from the script's first line of output until its
 * second line. The script must read a line of input after its first line. Returns the later output.
 */
async function runWithStopped(endpoint: SandboxEndpoint, script: string): Promise<string> {
  const program = startInSandbox(`socket.setdefaulttimeout(10)\n${script}`);
  const lines = createInterface(program.stdout ?? process.stdin);
  const output: string[] = [];
  const pids = endpoint.pids().map(Number);
  const resume = (): void => pids.forEach((pid) => process.kill(pid, 'SIGCONT'));
  try {
    for await (const line of lines) {
      output.push(line);
      if (output.length === 2) resume();
      if (output.length !== 1) continue;
      for (const pid of pids) process.kill(pid, 'SIGSTOP');
      program.stdin?.write('\n');
    }
  } finally {
    resume();
  }
  return output.slice(2).join('\n');
}

withTun('delivers data, EOF and a reset inside the sandbox without the remote endpoint', async () => {
  const exchange = `
import struct
server = socket.create_server(('127.0.0.1', 0)); one = socket.create_connection(server.getsockname())
other = server.accept()[0]; print(flush=True); input()
one.send(b'ping'); other.send(b'pong'); other.shutdown(socket.SHUT_WR)
results = [other.recv(9), one.recv(9), one.recv(9)]
one.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0)); one.close()
try: other.recv(9)
except ConnectionResetError: results.append('reset')
print(flush=True); print(*results)`;
  expect(await runWithStopped(remote, exchange)).toBe("b'ping' b'pong' b'' reset");
});

withTun('accepts a pending connection if the port starts to listen before the refusal arrives', async () => {
  // A datagram of this size passes through the remote endpoint, behind the SYN. After the second datagram,
  // the endpoint has sent its request to the stopped home endpoint.
  const race = `
import select
server, client, probe = socket.socket(), socket.socket(), socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
server.bind(('127.0.0.1', 0)); probe.bind(('::1', 0)); client.setblocking(False); print(flush=True); input()
client.connect_ex(server.getsockname())
for _ in range(2): probe.sendto(bytes(60000), probe.getsockname()); probe.recv(1)
server.listen(); print(flush=True)
select.select([], [client], []); print(client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))`;
  expect(await runWithStopped(home, race)).toBe('0');
});

withTun('refuses to bind a port that is in use on the home node', async () => {
  const listen = 'socket.create_server((sys.argv[1], int(sys.argv[2]))); print("heard")';
  const attempt = (address: string, port: number): Promise<string> =>
    runInSandbox(`try: ${listen}\nexcept OSError as error: print(error.errno == 98)`, address, port);
  const [server, port] = await serve('127.0.0.1', (socket) => socket.end());
  await eventually(
    () => attempt('0.0.0.0', port),
    (output) => output === 'True\n',
  );
  expect(await attempt('127.0.0.1', port)).toBe('True\n');
  expect(await attempt(HOME_ADDRESS, port)).toBe('heard\n');
  server.close();
  await eventually(
    () => attempt('0.0.0.0', port),
    (output) => output === 'heard\n',
  );
});

// SO_REUSEPORT bypasses the port reservations, as a stale or truncated list of the home's ports does.
const BIND_SHARED = `
import errno
socket.setdefaulttimeout(8); port = int(sys.argv[2])
def bind(kind):
    made = socket.socket(socket.AF_INET6 if ':' in sys.argv[1] else socket.AF_INET, kind)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1); made.bind((sys.argv[1], port)); return made
def attempt(call, *args):
    try: call(*args); return 'ok'
    except OSError as error: return errno.errorcode.get(error.errno, 'timeout')`;

withTun.each([
  ['127.0.0.1', '::ffff:127.0.0.1'],
  ['::ffff:127.0.0.1', '0.0.0.0'],
  ['::', '127.0.0.1'],
])('fails a listener at %s whose port another user holds at %s', async (address, rivalAddress) => {
  const onConnection = jest.fn((socket: Socket) => socket.destroy());
  const [rival, port] = await serve(rivalAddress, onConnection);
  const script = `${BIND_SHARED}
servers = [bind(socket.SOCK_STREAM) for _ in range(3)]
for server in servers: server.listen()
call = lambda: attempt(socket.create_connection, ('127.0.0.1', port))
if call() == 'ok': print('reached the rival'); sys.exit()
print({attempt(server.accept) for server in servers}, call())`;
  const output = await runInSandbox(script, address, port);
  rival.close();
  expect(output).toBe("{'EINVAL'} ECONNREFUSED\n");
  expect(onConnection).not.toHaveBeenCalled();
});

withTun.each(['0.0.0.0', '::ffff:127.0.0.1'])(
  'fails a UDP socket at %s whose port another user holds',
  async (address) => {
    const rival = createSocket('udp4').bind(0, '127.0.0.1');
    await once(rival, 'listening');
    rival.on('message', (data, from) => rival.send(data, from.port, from.address));
    const script = `${BIND_SHARED}
with bind(socket.SOCK_DGRAM) as server: print(attempt(server.recv, 1))
client = socket.socket(type=socket.SOCK_DGRAM); client.connect(('127.0.0.1', port)); client.send(b'secret')
print(attempt(client.recv, 9))`;
    const output = await runInSandbox(script, address, rival.address().port);
    rival.close();
    expect(output).toBe('ECONNABORTED\nECONNREFUSED\n');
  },
  20_000,
);

withTun(
  'closes new connections when the home endpoint is out of descriptors',
  async () => {
    const program = startInSandbox(`
made = socket.create_server(('127.0.0.1', 0)); print(made.getsockname()[1], flush=True); all = []
while True: all.append(made.accept()[0]); all[-1].sendall(b'hello')`);
    const port = Number(((await once(program.stdout ?? program, 'data')) as [Buffer])[0]);
    const call = (): Promise<string> =>
      new Promise((resolve) => {
        const caller = connect(port, '127.0.0.1').on('error', () => undefined);
        callers.push(caller);
        caller.once('data', (output) => resolve(String(output))).once('close', () => resolve('turned away'));
      });
    const callers: Socket[] = [];
    await eventually(call, (output) => output === 'hello');
    const [pid = ''] = home.pids();
    const open = readdirSync(`/proc/${pid}/fd`).map(Number);
    const setFdLimit = (maxFds: number): unknown =>
      execFileSync('setpriv', [...SETPRIV_ARGS, 'prlimit', '--pid', pid, `--nofile=${maxFds}:`]);
    setFdLimit(Math.max(...open) + 3);
    const answers = await Promise.all(Array.from({ length: open.length + 3 }, call));
    setFdLimit(1000);
    expect(new Set(answers)).toEqual(new Set(['hello', 'turned away']));
    expect(await call()).toBe('hello');
    for (const caller of callers) caller.destroy();
    program.kill();
    await eventually(
      () => Promise.resolve(readdirSync(`/proc/${pid}/fd`).length),
      (fdCount) => fdCount <= open.length,
    );
  },
  20_000,
);

withTun("runs the home endpoint with only the user's credentials", () => {
  for (const pid of home.pids()) {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    expect(status).toMatch(new RegExp(`^Uid:(\\t${UID}){4}$`, 'm'));
    expect(status).toMatch(/^CapPrm:\t0+$/m);
  }
});
