// Tests that no peer aborts the agent with an HTTP/2 frame of the wrong size. The lab tests fail without the
// frame filter only if Node.js uses nghttp2 before 1.68.1.
import { Socket } from 'node:net';
import { createFrameCheck, FrameFilter } from '../../agent/cluster/rpc/frame-filter';
import { ATTACKER, setprivFor } from '../helpers/attacker';
import { eventually } from '../helpers/eventually';
import { startLab, type Lab } from '../helpers/lab';
import type { CommandResult } from '../helpers/running';

const [DATA, HEADERS, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE] = [0, 1, 4, 5, 6, 7, 8];

function frame(type: number, flags: number, bytes: number): Buffer {
  const header = Buffer.of(0, 0, 0, type, flags, 0, 0, 0, 1);
  header.writeUIntBE(bytes, 0, 3);
  return Buffer.concat([header, Buffer.alloc(bytes, 0xff)]);
}

describe.each([1, 7, 1 << 20])('in chunks of %d bytes', (chunkBytes) => {
  const accepts = (last: Buffer): boolean => {
    const frames = [
      Buffer.alloc(24, 0xff),
      frame(SETTINGS, 0, 12),
      frame(DATA, 1, 16_384),
      frame(DATA, 0, 0),
    ];
    const bytes = Buffer.concat([...frames, last]);
    const isValid = createFrameCheck('client');
    for (let at = 0; at < bytes.length; at += chunkBytes)
      if (!isValid(bytes.subarray(at, at + chunkBytes))) return false;
    return true;
  };

  test('accepts valid frames', () => expect(accepts(frame(PING, 0, 8))).toBe(true));

  test.each([
    ['a short WINDOW_UPDATE', frame(WINDOW_UPDATE, 0, 3)],
    ['a short GOAWAY', frame(GOAWAY, 0, 7)],
    ['a SETTINGS acknowledgment with settings', frame(SETTINGS, 1, 6)],
    ['HEADERS without the announced priority', frame(HEADERS, 0x20, 4)],
    ['padding', frame(DATA, 8, 0)],
    ['an oversized frame', frame(DATA, 0, 16_385)],
    ['a pushed stream', frame(PUSH_PROMISE, 0, 4)],
    ['a new stream after GOAWAY', Buffer.concat([frame(GOAWAY, 0, 8), frame(HEADERS, 4, 20)])],
  ])('rejects %s', (_name, invalid) => expect(accepts(invalid)).toBe(false));
});

test('starts a new chunk at each HEADERS frame', async () => {
  const frames = [frame(GOAWAY, 0, 8), frame(HEADERS, 4, 20), frame(DATA, 0, 5)];
  const filter = new FrameFilter(new Socket(), 'server');
  const received: Buffer[] = [];
  filter.on('data', (part: Buffer) => received.push(part));
  filter.socket.emit('data', Buffer.concat(frames));
  await new Promise(setImmediate);
  filter.destroy();
  expect(received).toEqual([frames[0], Buffer.concat(frames.slice(1))]);
});

test('closes a connection whose session has stopped reading', () => {
  jest.useFakeTimers();
  try {
    const { socket } = new FrameFilter(new Socket(), 'server');
    for (let count = 0; count < 8; count++) socket.emit('data', frame(DATA, 0, 16_384));
    expect(socket.destroyed).toBe(false);
    jest.runOnlyPendingTimers();
    expect(socket.destroyed).toBe(true);
  } finally {
    jest.useRealTimers();
  }
});

test.each([
  ['never closes its half', (filter: FrameFilter) => filter.end()],
  ['reads nothing', (filter: FrameFilter) => filter.write('frame')],
])('closes the connection of a peer that %s', async (_title, act) => {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate'] });
  try {
    const socket = Object.assign(new Socket(), { write: () => false, end: () => socket });
    act(new FrameFilter(socket, 'server'));
    await new Promise(setImmediate);
    expect(socket.destroyed).toBe(false);
    jest.runOnlyPendingTimers();
    expect(socket.destroyed).toBe(true);
  } finally {
    jest.useRealTimers();
  }
});

test('queues blocks while the session does not read, and not one object for each read', async () => {
  const socket = Object.assign(new Socket(), { _read: () => undefined });
  const filter = new FrameFilter(socket, 'server');
  const sent = frame(DATA, 0, 8192);
  for (const byte of sent) {
    socket.push(Buffer.of(byte));
    await new Promise(setImmediate);
  }
  const chunks: Buffer[] = [];
  filter.on('data', (chunk: Buffer) => chunks.push(chunk));
  while (Buffer.concat(chunks).length < sent.length) await new Promise(setImmediate);
  filter.destroy();
  expect(Buffer.concat(chunks)).toEqual(sent);
  expect(chunks.length).toBeLessThan(8);
});

const PRELUDE = `
import socket, ssl, struct, sys, time
def frame(kind, flags, stream, payload): return struct.pack('>IBBI', len(payload), kind, flags, stream)[1:] + payload
PREFACE = b'PRI * HTTP/2.0\\r\\n\\r\\nSM\\r\\n\\r\\n' + frame(4, 0, 0, b'')
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT); context.check_hostname = False; context.verify_mode = ssl.CERT_NONE
context.set_alpn_protocols(['h2'])
def connect(port):
    peer = context.wrap_socket(socket.create_connection(('10.77.0.1', port)))
    peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    return peer`;

/** argv: a port, or the path of a Unix socket. */
const ATTACK = `${PRELUDE}
fields = [b':method', b'POST', b':scheme', b'https', b':path', b'/x', b':authority', b'a', b'content-type', b'application/grpc']
block = b''.join(b'\\0' * (1 - at % 2) + bytes([len(text)]) + text for at, text in enumerate(fields))
for attempt in range(8):
    if sys.argv[1].isdigit(): peer = connect(int(sys.argv[1]))
    else: peer = socket.socket(socket.AF_UNIX); peer.connect(sys.argv[1])
    peer.sendall(PREFACE); assert peer.recv(99); time.sleep(0.05)
    peer.sendall(frame(7, 0, 0, struct.pack('>II', 2, 0) + b'x') + frame(1, 4, 1, block) + frame(8, 0, 0, b'abc'))
    if not sys.argv[1].isdigit(): time.sleep(0.1)
    peer.close(); time.sleep(0.05)`;

// Starts more calls than a user may have open, and resets each in the same write.
const RESET_CALLS = `${PRELUDE}
fields = [b':method', b'POST', b':scheme', b'http', b':path', b'/krg.Local/Nodes', b':authority', b'a', b'content-type', b'application/grpc']
block = b''.join(b'\\0' * (1 - at % 2) + bytes([len(text)]) + text for at, text in enumerate(fields))
peer = socket.socket(socket.AF_UNIX); peer.connect('/run/krg/krgd.sock'); peer.sendall(PREFACE)
for stream in range(1, 400, 2):
    peer.sendall(frame(1, 4, stream, block) + frame(3, 0, stream, bytes(4))); time.sleep(0.005)
peer.sendall(frame(6, 0, 0, b'all sent')); received = b''
while b'all sent' not in received: received += peer.recv(4096) or sys.exit('disconnected')`;

const RESETS = `${PRELUDE}
for attempt in range(100):
    peer = connect(7701); peer.sendall(PREFACE + frame(8, 0, 0, bytes(4))); peer.close()`;

describe('the agent', () => {
  let lab: Lab;

  beforeAll(async () => {
    lab = await startLab({ nodes: 2, bare: true });
    await lab.output('n1', ['krgadm', 'init', '--users', '*']);
    await lab.output('n1', ['krgadm', 'token', 'create']);
  });
  afterAll(() => lab.stop());

  test.each([
    ['an unauthenticated peer', 'n2', [], ['7701']],
    ['a local user', 'n1', setprivFor(ATTACKER), ['/run/krg/krgd.sock']],
  ])('survives a short frame from %s', async (_name, node, prefix, target) => {
    const agentPid = (): Promise<string> => lab.output('n1', ['pgrep', '-xo', 'krgd']);
    const before = await agentPid();
    await lab.output(node, [...prefix, '/usr/bin/python3', '-c', ATTACK, ...target], { cwd: '/' });
    await lab.output('n1', ['krgadm', 'nodes']);
    expect(await agentPid()).toBe(before);
  });

  test('does not count a call that was reset before it started', async () => {
    const asUser = (argv: readonly string[]): Promise<CommandResult> =>
      lab.exec('n1', [...setprivFor(ATTACKER), ...argv], { cwd: '/' });
    expect(await asUser(['/usr/bin/python3', '-c', RESET_CALLS])).toMatchObject({ code: 0 });
    expect((await asUser(['checkpoint', '65599'])).stderr).toMatch(/no process 65599/);
  });

  test('closes a connection that is reset immediately after a protocol error', async () => {
    const countSockets = async (): Promise<number> =>
      Number(await lab.output('n1', ['sh', '-c', 'ls -l /proc/$(pgrep -xo krgd)/fd | grep -c socket:']));
    const before = await countSockets();
    await lab.output('n2', ['/usr/bin/python3', '-c', RESETS]);
    await eventually(countSockets, (count) => count < before + 10);
  });
});
