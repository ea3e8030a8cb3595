// Tests the network proxy (`sandbox.network = true`), which gives a program the network of its home node
// wherever the program runs: the addresses, the services on localhost and the ports.
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, tryMigrate } from '../../helpers/migration';
import { withTun } from '../../helpers/tun';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalLike } from '../../helpers/refusal-matchers';

const NODES = ['n1', 'n2', 'n3'] as const;
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
  const agent = "$(pgrep -f '^krgd ')";
  const turnOn = `sed -i 's/^network = .*/network = true/' /run/krg/krg.toml && kill -HUP ${agent}`;
  for (const node of NODES) await lab.output(node, ['sh', '-c', turnOn], { cwd: '/' });
});
afterAll(() => lab.stop());

/** TCP server on port 7000 that replies with the client's address. argv: the address to listen on. */
const SERVICE = `
import socket, sys
is_six = ':' in sys.argv[1]
made = socket.create_server((sys.argv[1], 7000), family=socket.AF_INET6 if is_six else socket.AF_INET, dualstack_ipv6=is_six)
while True:
    other, who = made.accept(); other.sendall(who[0].removeprefix('::ffff:').encode()); other.close()`;
const CLIENT =
  'import socket, sys; print(socket.create_connection((sys.argv[1], 7000), 10).recv(99).decode())';
const python = (script: string, ...args: string[]): string[] => ['/usr/bin/python3', '-c', script, ...args];

withTun("connects a remote program from its home node's addresses", async () => {
  for (const address of ['127.0.0.1', '::1']) lab.spawn('n1', python(SERVICE, address));
  lab.spawn('n3', python(SERVICE, '::'));
  for (const [address, expectedSource] of [
    ['127.0.0.1', '127.0.0.1'],
    ['::1', '::1'],
    ['10.77.0.3', '10.77.0.1'],
    ['fd6b:7267::3', 'fd6b:7267::1'],
  ] as const) {
    const client = ['krgrun', '--node', 'n2', ...python(CLIENT, address)];
    await eventually(
      () => lab.exec('n1', client),
      ({ stdout }) => stdout.trim() === expectedSource,
    );
  }
});

withTun("chooses the source address by the home node's current routes", async () => {
  const home = (script: string): Promise<string> => lab.output('n1', ['sh', '-ec', script]);
  const remotely = (script: string, ...args: string[]): Promise<string> =>
    lab.output('n1', ['krgrun', '--node', 'n2', ...python(script, ...args)]);
  const sources = `
import socket, sys
for address in sys.argv[1:]:
    made = socket.socket(type=socket.SOCK_DGRAM); made.connect((address, 9)); print(made.getsockname()[0])`;
  const expectSources = (expected: Record<string, string>): Promise<string> =>
    eventually(
      () => remotely(sources, ...Object.keys(expected)),
      (output) => output === Object.values(expected).join('\n'),
    );
  // The peer has no route to the home's first address.
  const peerSetup = `
nsenter --net=/proc/self/fd/9 ip link add vpn type veth peer name peer netns $$
ip address add 10.99.0.7/24 dev peer; ip link set peer up; exec "$@"`;
  const isolate = ['sh', '-c', 'exec unshare --net sh -ec "$0" sh "$@" 9</proc/self/ns/net', peerSetup];
  const peer = lab.spawn('n1', [...isolate, ...python(SERVICE, '0.0.0.0')]);
  try {
    await eventually(
      () => lab.exec('n1', ['ip', 'link', 'show', 'vpn']),
      ({ code }) => code === 0,
    );
    await home(`
ip link set vpn up; ip address add 10.99.0.1/24 dev vpn
ip route add 10.98.0.0/16 via 10.99.0.7; ip route add 10.98.0.0/24 via 10.77.0.3
ip route add 10.97.0.0/16 via 10.99.0.7 table 52; ip rule add priority 5270 table 52`);
    await expectSources({
      '10.99.0.7': '10.99.0.1',
      '10.98.1.1': '10.99.0.1',
      '10.98.0.1': '10.77.0.1',
      '10.97.0.1': '10.99.0.1',
      '10.77.0.3': '10.77.0.1',
      '127.0.0.1': '127.0.0.1',
    });
    await eventually(
      () => lab.exec('n1', python(CLIENT, '10.99.0.7')),
      ({ stdout }) => stdout !== '',
    );
    expect(await remotely(CLIENT, '10.99.0.7')).toBe('10.99.0.1');
    await home('ip address add 10.99.0.2/24 dev vpn');
    await home('ip route del 10.98.0.0/24; ip route change 10.98.0.0/16 via 10.99.0.7 src 10.99.0.2');
    await expectSources({ '10.98.0.1': '10.99.0.2', '10.98.1.1': '10.99.0.2' });
    const bound = CLIENT.replace('10)', "10, ('10.99.0.2', 0))");
    expect(await remotely(bound, '10.99.0.7')).toBe('10.99.0.2');
  } finally {
    await lab.exec('n1', ['sh', '-c', 'ip link del vpn; ip rule del priority 5270']);
    peer.kill();
  }
});

withTun("makes a remote server reachable at its home node's address", async () => {
  const server = lab.spawn('n1', [
    'krgrun',
    '--node',
    'n2',
    ...python(SERVICE.replace('7000', '7001'), '0.0.0.0'),
  ]);
  const client = python(CLIENT.replace('7000', '7001'), '10.77.0.1');
  await eventually(
    () => lab.exec('n3', client),
    ({ stdout }) => stdout.trim() === '10.77.0.3',
  );
  expect(await lab.output('n1', ['ss', '-ltnH', 'sport = :7001'])).toContain('0.0.0.0:7001');
  server.kill();
});

withTun("changes the home node's ports before a remote program's output, files and exit", async () => {
  const server = `
import os, socket, sys
links = (sys.argv[1] + str(number) for number in range(20))
for announce in [lambda text: print(text, flush=True), lambda text: os.symlink(text, next(links))] * 10:
    made = socket.create_server(('127.0.0.1', 0)); announce(str(made.getsockname()[1])); input()
    made.close(); announce('closed'); input()
made = socket.create_server(('127.0.0.1', 7011)), socket.socket(type=socket.SOCK_DGRAM)
made[1].bind(('127.0.0.1', 7011)); print(flush=True); input(); os._exit(0)`;
  const driver = `
import errno, os, socket, subprocess, sys, tempfile
link = tempfile.mkdtemp() + '/port'
command = ['krgrun', '--node', 'n2', '/usr/bin/python3', '-c', sys.argv[1], link]
there = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
def read_link(numbers=iter(range(20))):
    path = link + str(next(numbers))
    while not os.path.islink(path): assert there.poll() is None
    return os.readlink(path)
def call(port):
    with socket.socket() as made: result = made.connect_ex(('127.0.0.1', port))
    there.stdin.write(b'\\n'); return errno.errorcode.get(result, 'connected')
results = set()
for read in [there.stdout.readline, read_link] * 10:
    port = int(read()); while_open = call(port); read(); results.add((while_open, call(port)))
there.stdout.readline(); there.stdin.write(b'\\n'); there.wait()
socket.create_server(('127.0.0.1', 7011)); socket.socket(type=socket.SOCK_DGRAM).bind(('127.0.0.1', 7011))
print(results)`;
  const asUser = ['setpriv', '--reuid', '1000', '--regid', '1000', '--clear-groups'];
  expect(await lab.output('n1', [...asUser, ...python(driver, server)], { cwd: '/' })).toBe(
    "{('connected', 'ECONNREFUSED')}",
  );
});

withTun('reserves a busy home port on the remote node, and lets its server migrate there', async () => {
  const echoes = `import os, socket, threading
def echo(made):
    while True: text, who = made.recvfrom(99); made.sendto(text, who)
made = socket.socket(type=socket.SOCK_DGRAM); made.bind(('0.0.0.0', 7004))
threading.Thread(target=echo, args=(made,)).start()
print(os.getpid(), flush=True)`;
  const server = lab.spawn('n1', python(`${echoes}${SERVICE.replace('7000', '7004')}`, '::'));
  const [pid = ''] = await server.waitForOutput(/^\d+/);
  const listen = `
import socket, time
for kind in socket.SOCK_STREAM, socket.SOCK_DGRAM:
    while True: # a new sandbox may not yet know which ports are in use at home
        try:
            with socket.socket(type=kind) as made: made.bind(('127.0.0.1', 7004))
        except OSError as error: print(error.errno, flush=True); break
time.sleep(60)`;
  const other = lab.spawn('n1', ['krgrun', '--node', 'n2', ...python(listen)]);
  await other.waitForOutput(/^98\n98\n/);
  await migrateTo(lab, Number(pid), 'n2');
  expect(await lab.output('n3', python(CLIENT.replace('7000', '7004'), '10.77.0.1'))).toContain('10.77.0.3');
  const send = `
import socket
made = socket.socket(type=socket.SOCK_DGRAM); made.connect(('10.77.0.1', 7004)); made.settimeout(10)
for _ in range(9): made.send(b'hello'); print(made.recv(99).decode())`;
  // krg-netproxy reserves the home's busy ports by binding its own sockets on the remote node. No datagram
  // may go to such a socket instead of the server.
  expect(await lab.output('n3', python(send))).toBe(Array(9).fill('hello').join('\n'));
  other.kill();
  server.kill();
});

withTun('starts a remote program with the ports that are taken and free at home', async () => {
  const attempt = `
import socket
try: socket.socket().bind(('127.0.0.1', 7013)); print('free')
except OSError: print('taken')`;
  // The number of sockets at home never changes, so the periodic check of that number notices nothing.
  const driver = `
import socket, subprocess, sys
for port in 7013, 7014, 7013, 7014:
    server = socket.create_server(('127.0.0.1', port))
    subprocess.run(['krgrun', '--node', 'n2', '/usr/bin/python3', '-Sc', sys.argv[1]])`;
  expect(await lab.output('n1', python(driver, attempt))).toBe('taken\nfree\ntaken\nfree');
});

withTun('promptly frees a port remotely when it is closed at home', async () => {
  const probe = `
import socket, time
def is_free():
    with socket.socket() as made:
        try: made.bind(('127.0.0.1', 7006))
        except OSError: return False
    return True
while True:
    for wanted in (False, True):
        while is_free() != wanted: time.sleep(0.01)
        print(wanted, flush=True)`;
  const driver = `
import socket, subprocess, sys, time
there = subprocess.Popen(['krgrun', '--node', 'n2', 'python3', '-c', sys.argv[1]], stdout=subprocess.PIPE)
waited = []
for _ in range(5):
    with socket.create_server(('127.0.0.1', 7006)): there.stdout.readline()
    since = time.monotonic(); there.stdout.readline(); waited.append(time.monotonic() - since)
there.kill(); print(sorted(waited)[2])`;
  // The median delay in seconds. The delay would be 2 s if n2 relied on the list of ports that the home node
  // sends every 2 s.
  expect(Number(await lab.output('n1', python(driver, probe)))).toBeLessThan(1);
});

/**
 * Pings n3 through one unconnected and one connected ICMP socket. Prints the current node, and whether both
 * sockets still have their original ICMP identifiers.
 */
const PINGER = `
import os, socket, time
free, bound = (socket.socket(socket.AF_INET, socket.SOCK_DGRAM, socket.IPPROTO_ICMP) for _ in range(2))
bound.connect(('10.77.0.3', 0)); numbers = []
print(os.getpid(), flush=True)
while True:
    there = os.readlink('/run/krg/node'); text = bytes([8, 0, 0, 0, 0, 0, 0, 7]) + there.encode()
    free.sendto(text, ('10.77.0.3', 0)); bound.send(text)
    try:
        for made in free, bound:
            made.settimeout(2)
            while not made.recv(99).endswith(there.encode()): pass
    except TimeoutError: continue # a migration may lose an unread reply
    now = [made.getsockname()[1] for made in (free, bound)]; numbers = numbers or now
    print(there, 'same' if now == numbers else now, flush=True); time.sleep(0.1)`;

withTun('answers ping as on the home node', async () => {
  const allow = (groups: string): Promise<string> =>
    lab.output('n1', ['sh', '-c', `echo ${groups} >/proc/sys/net/ipv4/ping_group_range`]);
  await allow('0 2147483647');
  const ping = `
import socket, sys
for place in sys.argv[1:]:
    is_six = ':' in place
    family, protocol = (socket.AF_INET6, socket.IPPROTO_ICMPV6) if is_six else (socket.AF_INET, socket.IPPROTO_ICMP)
    made = socket.socket(family, socket.SOCK_DGRAM, protocol); made.settimeout(10)
    made.sendto(bytes([128 if is_six else 8, 0, 0, 0, 0, 0, 0, 7]) + b'hello', (place, 0))
    heard, who = made.recvfrom(99); print(who[0], heard[0], heard[7:])`;
  const locations = ['10.77.0.3', '127.0.0.1', 'fd6b:7267::3'];
  const run = [...python(ping), ...locations];
  const remoteOutput = await lab.output('n1', ['krgrun', '--node', 'n2', ...run]);
  expect(remoteOutput).toContain("10.77.0.3 0 b'\\x07hello'");
  expect(remoteOutput).toBe(await lab.output('n1', run));
  const pinger = lab.spawn('n1', python(PINGER));
  await pinger.waitForOutput(/n1 same\n$/);
  const pid = Number(pinger.stdout.split('\n')[0]);
  for (const node of ['n2', 'n3', 'n1']) {
    await migrateTo(lab, pid, node);
    await pinger.waitForOutput(new RegExp(`${node} same\n$`));
  }
  pinger.kill();
  await allow('1 0'); // the kernel's default
  const refused = python(ping.replace('made.sendto', 'made.setsockopt(0, 11, 1); made.sendto'), '10.77.0.3');
  const { stderr } = await lab.exec('n1', ['krgrun', '--node', 'n2', ...refused]);
  expect(stderr).toContain('No route to host');
});

withTun('does not automatically migrate a program that exchanges many short messages', async () => {
  const talk = `import os, socket
one, other = socket.create_server(('127.0.0.1', 0)), socket.socket()
other.connect(one.getsockname()); end = one.accept()[0]; print(os.getpid(), flush=True)
while end.send(b'ping'): other.recv(9)`;
  const run = lab.spawn('n1', ['krgrun', '--home', ...python(talk)]);
  const [pid = ''] = await run.waitForOutput(/^\d+/);
  await lab.output('n1', ['krgadm', 'cluster', 'start']);
  await eventually(
    () => lab.output('n1', ['krgadm', 'why', pid]),
    (text) => text.includes('relayed through its home node, at a cost equivalent to'),
  );
  await lab.output('n1', ['krgadm', 'cluster', 'stop', '--stay']);
  run.kill();
});

withTun("lets a migrating program reach its home node's localhost from every node", async () => {
  const loop = `${CLIENT.split('; ')[0]}, time, os
print(os.getpid(), flush=True)
while True:
    there = os.readlink('/run/krg/node')
    asked = socket.create_connection(('127.0.0.1', 7000), 10); said = asked.recv(99).decode(); asked.close()
    print(there, said, flush=True); time.sleep(0.2)`;
  const run = lab.spawn('n1', python(loop));
  await run.waitForOutput(/^\d+\nn1 127/);
  const pid = Number(run.stdout.split('\n')[0]);
  for (const node of ['n2', 'n3', 'n1']) {
    await migrateTo(lab, pid, node);
    await run.waitForOutput(new RegExp(`${node} 127\\.0\\.0\\.1\\n$`));
  }
  run.kill();
});

/**
 * Exchanges consecutive numbers with the echo server at each given address, and periodically prints the
 * current node and number.
 */
const PUMP = `
import socket, sys, os, time
all = [socket.create_connection((place, 7002), 20) for place in sys.argv[1:]]
print(os.getpid(), flush=True)
number = 0
while True:
    number += 1
    for made in all:
        made.sendall(b'%d\\n' % number)
        heard = b''
        while not heard.endswith(b'\\n'):
            data = made.recv(99)
            if not data: raise SystemExit('closed')
            heard += data
        if int(heard) != number: raise SystemExit(f'{heard} is not {number}')
    if number % 20 == 0: print(os.readlink('/run/krg/node'), number, flush=True)
    time.sleep(0.001)`;
const ECHO = `
import socket, threading
def answer(other):
    while data := other.recv(65536): other.sendall(data)
made = socket.create_server(('::', 7002), family=socket.AF_INET6, dualstack_ipv6=True)
while True: threading.Thread(target=answer, args=(made.accept()[0],), daemon=True).start()`;

withTun('keeps TCP connections open across migrations', async () => {
  lab.spawn('n3', python(ECHO));
  await eventually(
    () => lab.exec('n3', ['ss', '-ltnH', 'sport = :7002']),
    ({ stdout }) => stdout.includes('7002'),
  );
  const run = lab.spawn('n1', python(PUMP, '10.77.0.3', 'fd6b:7267::3'));
  await run.waitForOutput(/n1 \d+/);
  const pid = Number(run.stdout.split('\n')[0]);
  for (const node of ['n2', 'n3', 'n1', 'n2']) {
    await migrateTo(lab, pid, node);
    await run.waitForOutput(new RegExp(`${node} \\d+\\n$`));
  }
  run.kill();
});

/** Opens loopback connections in several states, and reads their data after a line of input. */
const LOOPBACK_STATES = `
import os, socket
server = socket.create_server(('127.0.0.1', 0))
def call(): return socket.create_connection(server.getsockname())
def pair(): return call(), server.accept()[0]
def fill(made):
    data = os.urandom(1021) * 6000
    return data[:made.send(data, socket.MSG_DONTWAIT)]
def read(made): return made.makefile('rb').read()
full, half, closed, orphan = pair(), pair(), pair(), pair()
queued = [fill(full[0]), fill(full[1]), fill(orphan[0])]; orphan[0].close()
half[0].send(b'half'); half[0].shutdown(socket.SHUT_WR); half[1].send(b'open')
closed[1].send(b'closed'); closed[1].close()
waiting = [call(), call()]
for made in waiting: made.send(b'waiting')
waiting[1].close()
print(os.getpid(), flush=True); input()
for made in half[1], waiting[0]: made.send(b'!')
for made in *full, half[1], waiting[0]: made.shutdown(socket.SHUT_WR)
print([read(full[1]), read(full[0]), read(orphan[1])] == queued, *map(read, (*half, closed[0])))
print(*sorted(read(server.accept()[0]) for _ in waiting))`;

withTun('migrates loopback connections that a program has opened on a remote node', async () => {
  const run = lab.spawn('n1', ['krgrun', '--node', 'n2', ...python(LOOPBACK_STATES)]);
  const [pid = ''] = await run.waitForOutput(/^\d+/);
  await migrateTo(lab, Number(pid), 'n3');
  run.stdin.write('\n');
  await run.waitForOutput(/waiting.*\n/);
  expect(run.stdout).toBe(`${pid}\nTrue b'open!' b'half' b'closed'\nb'waiting' b'waiting!'\n`);
});

/** Echoes the data of one connection. Prints its port. */
const ECHO_ONCE = `
import socket
server = socket.create_server(('127.0.0.1', 0)); print(server.getsockname()[1], flush=True)
other = server.accept()[0]
while data := other.recv(65536): other.sendall(data)`;
/** Keeps data in flight to the echo server at port argv[1], checks the echo, and prints each new node. */
const STREAM = `
import os, socket, sys, time
made = socket.create_connection(('127.0.0.1', int(sys.argv[1]))); echo = made.makefile('rb')
pending = [os.urandom(20000) for _ in range(4)]; made.sendall(b''.join(pending)); node, rounds = '', 0
while True:
    if echo.read(20000) != pending.pop(0): sys.exit(print('corrupt'))
    pending.append(os.urandom(20000)); made.sendall(pending[-1]); rounds += 1; time.sleep(0.002)
    if node != (now := os.readlink('/run/krg/node')): node, rounds = now, 0
    if rounds == 20: print(os.getpid(), node, flush=True)`;

withTun('migrates one end of a busy loopback connection between two remote programs', async () => {
  const server = lab.spawn('n1', ['krgrun', '--node', 'n2', ...python(ECHO_ONCE)]);
  const [, port = ''] = await server.waitForOutput(/^(\d+)\n/);
  const client = lab.spawn('n1', ['krgrun', '--node', 'n2', ...python(STREAM, port)]);
  const [, clientPid = ''] = await client.waitForOutput(/^(\d+) n2\n/);
  await migrateTo(lab, Number(clientPid), 'n3');
  await client.waitForOutput(/n3\n/);
  client.kill();
  server.kill();
});

/** A server that sends data as soon as it accepts a connection. */
const GREET = `
import socket, time
made = socket.create_server(('0.0.0.0', 7009))
while True: other, _ = made.accept(); other.sendall(b'hello'); other.close()`;
/**
 * Connects to the GREET server in a tight loop. Prints the connection count after a greeting, and `silence`
 * otherwise.
 */
const CALL = `
import socket
count = 0
while True:
    heard = socket.create_connection(('10.77.0.1', 7009), 20).recv(99); count += 1
    print(count if heard == b'hello' else 'silence', flush=True)`;

withTun('loses no incoming connection while a server migrates', async () => {
  const server = lab.spawn('n1', ['sh', '-c', 'echo $$; exec /usr/bin/python3 -c "$0"', GREET]);
  await server.waitForOutput(/\d+\n/);
  await eventually(
    () => lab.exec('n1', ['ss', '-ltnH', 'sport = :7009']),
    ({ stdout }) => stdout.includes('7009'),
  );
  const caller = lab.spawn('n3', python(CALL));
  for (const node of ['n2', 'n3', 'n2', 'n3', 'n1']) {
    await migrateTo(lab, Number(server.stdout), node);
    const before = Number(caller.stdout.trim().split('\n').at(-1));
    await caller.waitForOutput(new RegExp(`^${before + 3}\\n`, 'm'));
  }
  expect(caller.stdout).not.toContain('silence');
  expect(caller.stderr).toBe('');
  caller.kill();
  server.kill();
});

withTun('resets connections when krg-netproxy dies at home, and allows new ones', async () => {
  const keep = `
import socket
made, kept = socket.create_server(('0.0.0.0', 7010)), []
while True: kept.append(made.accept()[0])`;
  const wait = `
import os, socket
connect = lambda: socket.create_connection(('10.77.0.3', 7010), 20)
one = connect(); print(os.getpid(), flush=True)
try: one.recv(1)
except OSError as error: print('lost', error.errno, flush=True)
connect(); print('reconnected', flush=True)`;
  const server = lab.spawn('n3', python(keep));
  await eventually(
    () => lab.exec('n3', ['ss', '-ltnH', 'sport = :7010']),
    ({ stdout }) => stdout.includes('7010'),
  );
  const run = lab.spawn('n1', python(wait));
  await run.waitForOutput(/^\d+\n/);
  await migrateTo(lab, Number(run.stdout), 'n2');
  await lab.output('n1', ['pkill', '-KILL', '-x', 'krg-netproxy']);
  await run.waitForOutput(/lost 104\nreconnected\n$/);
  server.kill();
});

withTun('keeps a localhost connection within a process tree across migrations', async () => {
  const talk = `
import os, socket, time
server = socket.create_server(('127.0.0.1', 0))
if os.fork() == 0:
    made = socket.create_connection(server.getsockname())
    while data := made.recv(99): made.sendall(data)
    os._exit(0)
print(os.getpid(), flush=True)
made = server.accept()[0]; made.settimeout(20); number = 0
while True:
    number += 1; made.sendall(b'%06d' % number); assert int(made.recv(6, socket.MSG_WAITALL)) == number
    if number % 20 == 0: print(os.readlink('/run/krg/node'), number, flush=True)
    time.sleep(0.001)`;
  const run = lab.spawn('n1', python(talk));
  await run.waitForOutput(/n1 \d+/);
  const pid = Number(run.stdout.split('\n')[0]);
  for (const node of ['n2', 'n3', 'n1']) {
    await migrateTo(lab, pid, node);
    await run.waitForOutput(new RegExp(`${node} \\d+\n$`));
  }
  run.kill();
});

withTun('keeps a busy localhost connection on the node that both ends share, and loses no byte', async () => {
  // Both processes send without pause, and slow readers keep all buffers full.
  const pump = `
import os, random, socket, sys, threading, time
made = socket.create_server(('127.0.0.1', 7012)) if sys.argv[1] == 'server' else None
print(os.getpid(), flush=True)
made = made.accept()[0] if made else socket.create_connection(('127.0.0.1', 7012))
def send(source):
    while True: made.sendall(source.randbytes(50000))
threading.Thread(target=send, args=(random.Random(1),), daemon=True).start()
stream, expected = made.makefile('rb'), random.Random(1)
while stream.read(50000) == expected.randbytes(50000): print(os.readlink('/run/krg/node'), flush=True); time.sleep(0.005)
print('corrupt', flush=True)`;
  const server = lab.spawn('n1', python(pump, 'server'));
  await server.waitForOutput(/^\d+\n/);
  const client = lab.spawn('n1', python(pump, 'client'));
  await client.waitForOutput(/n1\n/);
  const readsMore = async (): Promise<void> => {
    for (const run of [server, client]) {
      const lines = run.stdout.split('\n').length + 100; // more than all buffers hold
      await run.waitForOutput(new RegExp(`^(.*\\n){${lines}}|corrupt`));
      expect(run.stdout + run.stderr).not.toMatch(/corrupt|Error/);
    }
  };
  const bytesAtHome = async (): Promise<string> =>
    String((await lab.output('n1', ['ss', '-tiH', 'src :7012 or dst :7012'])).match(/bytes_received:\d+/g));
  for (const run of [server, client]) await migrateTo(lab, Number.parseInt(run.stdout), 'n2');
  await eventually(
    async () => [await bytesAtHome(), await readsMore().then(bytesAtHome)],
    ([before, after]) => before === after,
  );
  await migrateTo(lab, Number.parseInt(client.stdout), 'n3');
  await readsMore();
  client.kill();
  server.kill();
});

withTun('migrates unconnected, newly connected and netlink sockets', async () => {
  const open = `
import os, socket, time
IP_RECVERR = 11
idle = [socket.socket(), socket.socket(type=socket.SOCK_DGRAM), socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 0)]
idle[2].bind((0, 1)); idle[1].setsockopt(0, IP_RECVERR, 1)
started = socket.socket(); started.setblocking(False); started.connect_ex(('10.77.0.3', 7000)); time.sleep(0.2)
print(os.getpid(), flush=True)
while os.readlink('/run/krg/node') != 'n2': time.sleep(0.05)
idle[0].connect(('10.77.0.3', 7000)); idle[1].sendto(b'x', ('10.77.0.3', 9))
print(idle[0].recv(99).decode(), idle[2].getsockname()[1], idle[1].getsockopt(0, IP_RECVERR), flush=True)
print('started', started.connect_ex(('10.77.0.3', 7000)), started.connect_ex(('10.77.0.3', 7000)), flush=True)`;
  const run = lab.spawn('n1', python(open));
  await run.waitForOutput(/^\d+\n/);
  await migrateTo(lab, Number(run.stdout), 'n2');
  await run.waitForOutput(/\n10\.77\.0\.1 1 1\n/);
  await run.waitForOutput(/started 0 106\n$/); // connected; then EISCONN
});

// The client connects after the preflight, and the server's full backlog keeps the connection from being
// established until the client is frozen. The target's proxy is then stopped, to delay the restored client's SYN
// until after an early commit.
withTun('keeps a connection that is established during the freeze', async () => {
  const serve = `
import socket
server = socket.create_server(('127.0.0.1', 7020), backlog=0); filler = socket.create_connection(('127.0.0.1', 7020))
print('ready', flush=True); input(); server.accept()
client = server.accept()[0]; print('accepted', flush=True); print(client.recv(9))`;
  const connect = `
import os, socket
print(os.getpid(), flush=True); input()
client = socket.socket(); client.setblocking(False); client.connect_ex(('127.0.0.1', 7020))
print('connecting', flush=True); input(); client.setblocking(True); client.sendall(b'hello')`;
  const [scanned, frozen] = ['/run/krg/failpoints/home-described', '/run/krg/failpoints/source-detaching'];
  const reach = (failpoint: string): Promise<string> =>
    lab.output('n1', ['sh', '-c', `until [ -e ${failpoint}.reached ]; do sleep 0.02; done`]);
  const server = lab.spawn('n1', python(serve));
  await server.waitForOutput(/ready/);
  const client = lab.spawn('n1', python(connect));
  await client.waitForOutput(/^\d+\n/);
  await lab.output('n1', ['sh', '-c', `echo pause | tee ${scanned} ${frozen}`]);
  const migration = tryMigrate(lab, Number(client.stdout), 'n2');
  try {
    await reach(scanned);
    client.stdin.write('\n');
    await client.waitForOutput(/connecting/);
    await lab.output('n1', ['rm', scanned]);
    await reach(frozen);
    server.stdin.write('\n');
    await server.waitForOutput(/accepted/);
    await lab.output('n2', ['pkill', '-STOP', '-x', 'krg-netproxy']);
  } finally {
    await lab.output('n1', ['sh', '-c', `rm -f ${scanned}* ${frozen}*`]);
    await lab.exec('n2', ['sh', '-c', 'sleep 2; pkill -CONT -x krg-netproxy']);
  }
  expect(await migration).toMatchObject({ ok: true });
  client.stdin.write('\n');
  expect((await server.result()).stdout).toBe("ready\naccepted\nb'hello'\n");
});

withTun('migrates a connection to a service in /run, wherever it was opened', async () => {
  const echo = `
import os, socket, threading
os.umask(0); os.makedirs('/run/echo', 0o755); made = socket.socket(socket.AF_UNIX); made.bind('/run/echo/socket'); made.listen()
print('ready', flush=True)
def answer(other):
    while data := other.recv(65536): other.sendall(data)
    other.sendall(b'bye')
while True: threading.Thread(target=answer, args=(made.accept()[0],), daemon=True).start()`;
  const service = lab.spawn('n1', python(echo));
  await service.waitForOutput(/ready/);
  // The program opens one connection on n2 and a second one at home. The program always reads one reply
  // behind, so every migration finds unread data.
  const talk = `
import os, socket, time
all, number, connected = [], 0, {'n2': 0, 'n1': 1}
print(os.getpid(), flush=True)
while True:
    there = os.readlink('/run/krg/node')
    if connected.get(there) == len(all):
        made = socket.socket(socket.AF_UNIX); made.settimeout(20)
        try: made.connect('/run/echo/socket'); made.sendall(b'%06d' % number); all.append(made)
        except FileNotFoundError: time.sleep(0.1)
    number += 1
    for made in all: made.sendall(b'%06d' % number); assert int(made.recv(6, socket.MSG_WAITALL)) == number - 1
    if number % 20 == 0: print(there, len(all), flush=True)
    if os.path.exists('/var/tmp/enough'): break
    time.sleep(0.001)
for made in all: made.settimeout(None); made.shutdown(socket.SHUT_WR); print(made.recv(99, socket.MSG_WAITALL)[6:].decode(), flush=True)`;
  const run = lab.spawn('n1', python(talk));
  await run.waitForOutput(/^\d+\n/);
  const pid = Number(run.stdout.split('\n')[0]);
  for (const [node, count] of [
    ['n2', 1],
    ['n3', 1],
    ['n1', 2],
    ['n2', 2],
  ]) {
    await migrateTo(lab, pid, String(node));
    await run.waitForOutput(new RegExp(`${node} ${count}\n$`));
  }
  await lab.output('n1', ['touch', '/var/tmp/enough']);
  expect((await run.result()).stdout).toMatch(/bye\nbye\n$/);
  service.kill();
});

/**
 * Binds the syslog socket and then two services in /run, of which one is restricted to its group. Prints the
 * messages that arrive at the syslog socket.
 */
const SERVICES = `
import os, socket, threading
os.umask(0); os.makedirs('/run/db', 0o755); os.makedirs('/run/systemd/journal', 0o755)
log = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); log.bind('/run/systemd/journal/dev-log')
def answer(name, mode):
    made = socket.socket(socket.AF_UNIX); made.bind(name); os.chmod(name, mode); made.listen()
    while True:
        other = made.accept()[0]; asked = other.recv(99)
        if asked: other.sendall(b'hello ' + asked)
        other.close()
for name, mode in ('/run/db/open', 0o777), ('/run/db/closed', 0o770):
    threading.Thread(target=answer, args=(name, mode), daemon=True).start()
while True: print(log.recv(999).decode(), flush=True)`;

withTun("provides the home node's /run services and syslog across migrations", async () => {
  const services = lab.spawn('n1', python(SERVICES));
  await eventually(
    () => lab.exec('n1', ['ls', '/run/systemd/journal/dev-log']),
    ({ code }) => code === 0,
  );
  const client = `
import socket
for name in '/run/db/closed', '/var/run/db/open':
    made = socket.socket(socket.AF_UNIX)
    try: made.connect(name); made.sendall(b'you'); print(made.recv(99))
    except OSError as error: print(error.strerror)
made = socket.socket(socket.AF_UNIX)
try: made.connect(name); socket.send_fds(made, [b'descriptor'], [1]); print(made.recv(99))
except OSError: print(b'')`;
  // Retry, because a new service takes a moment to appear on the remote node.
  await eventually(
    () => lab.exec('n1', ['krgrun', '--node', 'n2', ...python(client)]),
    // The last reply is empty, because passing descriptors is refused.
    ({ stdout }) => stdout === "No such file or directory\nb'hello you'\nb''\n",
  );
  const open = `
import os, socket, time
log = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); log.connect('/run/systemd/journal/dev-log')
print(os.getpid(), flush=True); time.sleep(600)`;
  const writer = lab.spawn('n1', python(open));
  await writer.waitForOutput(/^\d+\n/);
  await migrateTo(lab, Number(writer.stdout), 'n2');
  writer.kill();
  const many = "import syslog\nfor number in range(2000): syslog.syslog(f'line {number}.')";
  await lab.output('n1', ['krgrun', '--node', 'n2', ...python(many)]);
  await services.waitForOutput(/line 1999\.\n$/);
  expect(services.stdout.match(/line \d+\./g)).toHaveLength(2000);
  const write = `
import os, syslog, time
print(os.getpid(), flush=True)
while True: syslog.syslog('from ' + os.readlink('/run/krg/node')); time.sleep(0.05)`;
  const run = lab.spawn('n1', ['krgrun', '--node', 'n2', ...python(write)]);
  await run.waitForOutput(/^\d+\n/);
  await services.waitForOutput(/from n2\n$/);
  // Lab nodes have no /dev/log of their own, so no message is expected while the program runs on n1.
  for (const node of ['n3', 'n1', 'n2']) {
    await migrateTo(lab, Number(run.stdout), node);
    if (node !== 'n1') await services.waitForOutput(new RegExp(`from ${node}\n$`));
  }
  run.kill();
  const last = `
import syslog, time
print('started', flush=True); time.sleep(2)
for number in range(2000): syslog.syslog('nobody hears it')
print('ended', flush=True)`;
  const orphaned = lab.spawn('n1', ['krgrun', '--node', 'n2', ...python(last)]);
  await orphaned.waitForOutput(/started\n$/);
  const killProxies = `pids=$(pgrep -f '[k]rg-netproxy home') || exit; kill -9 $pids
    for pid in $pids; do while kill -0 $pid 2>/dev/null; do sleep 0.02; done; done`;
  await lab.output('n1', ['sh', '-c', killProxies], { cwd: '/' });
  const next = await lab.exec('n1', ['krgrun', '--node', 'n2', ...python(client)]);
  expect(next.stdout).toContain("b'hello you'"); // served by a new krg-netproxy
  await orphaned.waitForOutput(/ended\n$/);
  services.kill();
});

withTun("uses the current node's network and the home node's files with --network node", async () => {
  const answerOnce = `
import os, socket, time
print(os.getpid(), flush=True)
while True:
    there = os.readlink('/run/krg/node')
    with socket.create_server(('0.0.0.0', 7003)) as made: other = made.accept()[0]
    with other: other.sendall(f"{other.getsockname()[0]} {open('/var/tmp/whose').read()}".encode())
    print('closed', flush=True)
    while os.readlink('/run/krg/node') == there: time.sleep(0.05)`;
  await lab.output('n1', ['sh', '-c', 'printf "file of n1" >/var/tmp/whose']);
  const client = (address: string): string[] => python(CLIENT.replace('7000', '7003'), address);
  const run = lab.spawn('n1', ['krgrun', '--network', 'node', '--node', 'n2', ...python(answerOnce)]);
  await run.waitForOutput(/^\d+\n/);
  const pid = Number(run.stdout);
  await eventually(
    () => lab.output('n2', ['ss', '-ltnH', 'sport = :7003']),
    (listening) => listening !== '',
  );
  expect(await tryMigrate(lab, pid, 'n3')).toMatchObject({
    error: refusalLike('socket-not-migratable', '0.0.0.0:7003'),
  });
  expect(await lab.output('n1', ['krgadm', 'why', String(pid)])).toContain(
    'The process uses the files of n1 and the network of n2',
  );
  expect(await lab.output('n1', client('10.77.0.2'))).toBe('10.77.0.2 file of n1');
  await run.waitForOutput(/closed\n/); // an open connection would prevent the migration
  await migrateTo(lab, pid, 'n3');
  await eventually(
    () => lab.exec('n1', client('10.77.0.3')),
    ({ stdout }) => stdout.trim() === '10.77.0.3 file of n1',
  );
  run.kill();
});
