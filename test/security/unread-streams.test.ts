// Tests that a stream which one side does not read takes a bounded part of the agent's heap, and that a stalled
// connection ends. Needs no lab.
import { randomBytes } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import http2, { type Http2Session, type ServerHttp2Stream } from 'node:http2';
import { connect, createServer, Socket, type AddressInfo } from 'node:net';
import { PassThrough, type Readable } from 'node:stream';
import { Client, credentials, Server } from '@grpc/grpc-js';
import { Subchannel } from '@grpc/grpc-js/build/src/subchannel';
import { FrameFilter } from '../../agent/cluster/rpc/frame-filter';
import { MessageSplitter, SENDER_OPTION } from '../../agent/cluster/rpc/grpc-framing';
import { installStreamGuard } from '../../agent/cluster/rpc/grpc-streams';
import { budgetOf } from '../../agent/cluster/rpc/peer-budget';
import { coalesceQueuedChunks } from '../../agent/platform/daemon/coalesce-chunks';
import { FramedSocket } from '../../agent/platform/native/framed-socket';
import { HomeTasks } from '../../agent/migration/tasks/home-tasks';
import { eventually } from '../helpers/eventually';

installStreamGuard();

afterEach(() => jest.useRealTimers());

async function readChunks(stream: Readable): Promise<Buffer[]> {
  const chunks: Buffer[] = [];
  await once(stream.on('data', (chunk: Buffer) => chunks.push(chunk)).resume(), 'end');
  return chunks;
}

// Runs only krg's guard: the server's own handler returns immediately for a request without gRPC's content type.
function passToGrpcServer(stream: ServerHttp2Stream): void {
  const server = new Server();
  Object.assign(server, { _verifyContentType: () => false });
  (server['_streamHandler'] as (...args: unknown[]) => void)([], stream, {});
}

test('a paused call of any gRPC server queues blocks, and not one object for each DATA frame', async () => {
  const server = http2.createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const session = http2.connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  try {
    const request = session.request({ ':method': 'POST' });
    const [stream] = (await once(server, 'stream')) as [ServerHttp2Stream];
    passToGrpcServer(stream.pause());
    const sent = randomBytes(5000);
    for (const byte of sent) await new Promise((resolve) => request.write(Buffer.of(byte), resolve));
    await new Promise((resolve) => request.end(resolve));
    await new Promise((resolve) => session.ping(resolve)); // the server has received every frame
    const chunks = await readChunks(stream);
    expect(Buffer.concat(chunks)).toEqual(sent);
    expect(chunks).toHaveLength(3);
  } finally {
    session.destroy();
    server.close();
  }
});

test('a reset stream with unread data ends with its connection', async () => {
  const server = http2.createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1').resume();
  const frame = (type: number, flags: number, streamId: number, ...payload: number[]): Buffer =>
    Buffer.of(0, 0, payload.length, type, flags, 0, 0, 0, streamId, ...payload);
  const [DATA, HEADERS, RST_STREAM, SETTINGS, GOAWAY, END_HEADERS] = [0, 1, 3, 4, 7, 4];
  const postToRoot = [0x83, 0x86, 0x84, 0x01, 1, 0x61]; // HPACK for POST http://a/
  try {
    client.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
    client.write(Buffer.concat([frame(SETTINGS, 0, 0), frame(HEADERS, END_HEADERS, 1, ...postToRoot)]));
    const [stream] = (await once(server, 'stream')) as [ServerHttp2Stream];
    const session = stream.session as Http2Session;
    passToGrpcServer(stream.pause());
    client.write(Buffer.concat([frame(DATA, 0, 1, 0), frame(RST_STREAM, 0, 1, 0, 0, 0, 0)]));
    await eventually(() => Promise.resolve(stream.closed), Boolean);
    client.end(frame(GOAWAY, 0, 0, ...Buffer.alloc(8)));
    await once(session, 'close');
    expect(stream.destroyed).toBe(true);
  } finally {
    client.destroy();
    server.close();
  }
});

test('a paused framed socket queues blocks', async () => {
  const socket = Object.assign(new Socket(), { _read: () => undefined });
  const framed = new FramedSocket(socket.removeAllListeners('end'));
  framed.pause();
  for (let count = 0; count < 5000; count++) socket.push(Buffer.of(0));
  socket.push(null);
  expect(await readChunks(socket.removeAllListeners('data'))).toHaveLength(3);
});

test('an unread stream asks its source to stop at 16 KiB', () => {
  const stream = new PassThrough();
  coalesceQueuedChunks(stream);
  expect([stream.push(Buffer.alloc(8 << 10)), stream.push(Buffer.alloc(8 << 10))]).toEqual([true, false]);
});

test('an asynchronous iterator gets all bytes without waiting for more', async () => {
  const stream = new PassThrough();
  coalesceQueuedChunks(stream);
  const iterator = stream[Symbol.asyncIterator]();
  for (const text of ['a', 'bcd', 'ef']) {
    for (const letter of text) stream.push(Buffer.from(letter));
    let received = '';
    while (received.length < text.length) received += String((await iterator.next()).value);
    expect(received).toBe(text);
  }
});

test('the messages that wait behind the first one of a chunk count against the budget', () => {
  const budget = budgetOf({ unknownAt: '192.0.2.1' });
  const splitters = Array.from({ length: 1024 }, () => new MessageSplitter(-1, budget));
  const sendEmptyMessages = (splitter: MessageSplitter): unknown => splitter.write(Buffer.alloc(5 * 1024));
  expect(() => splitters.forEach(sendEmptyMessages)).toThrow('more messages at once');
  for (const splitter of splitters) splitter.close();
  expect(sendEmptyMessages(new MessageSplitter(-1, budget))).toHaveLength(1024);
});

test('a call without a request stream queues no second message', () => {
  const splitter = new MessageSplitter(-1, undefined, false);
  expect(() => splitter.write(Buffer.alloc(10))).toThrow('too many messages');
});

test.each([
  ['never closes its half', (filter: FrameFilter) => filter.end()],
  ['reads nothing', (filter: FrameFilter) => filter.write('frame')],
])('the frame filter closes the connection of a peer that %s', async (_title, act) => {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate'] });
  const socket = Object.assign(new Socket(), { write: () => false, end: () => socket });
  act(new FrameFilter(socket, 'server'));
  await new Promise(setImmediate);
  expect(socket.destroyed).toBe(false);
  jest.runOnlyPendingTimers();
  expect(socket.destroyed).toBe(true);
});

test.each([
  ['TLS handshake', credentials.createSsl()],
  ['settings', credentials.createInsecure()],
])("a closed client does not wait forever for a silent server's %s", async (_title, channelCredentials) => {
  const server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate'] });
  const client = new Client(`127.0.0.1:${(server.address() as AddressInfo).port}`, channelCredentials, {
    'grpc.ssl_target_name_override': 'n2',
  });
  client.getChannel().getConnectivityState(true);
  const [peer] = (await once(server, 'connection')) as [Socket];
  await once(peer, 'data');
  client.close();
  jest.advanceTimersByTime(60_000);
  await once(peer, 'close');
  server.close();
});

test.each([
  ['grants no window', { initialWindowSize: 0 }],
  ['allows no streams', { maxConcurrentStreams: 0 }],
])('a client destroys the stream of an ended call if the server %s', async (_title, settings) => {
  const server = http2.createServer({ settings }).on('stream', (stream: ServerHttp2Stream) => {
    stream.on('error', () => undefined).resume();
    stream.respond({ 'content-type': 'application/grpc', 'grpc-status': '14' }, { endStream: true });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const createCall = jest.spyOn(Subchannel.prototype, 'createCall');
  const client = new Client(
    `127.0.0.1:${(server.address() as AddressInfo).port}`,
    credentials.createInsecure(),
  );
  try {
    const request = Buffer.alloc(100_000);
    const call = client.makeUnaryRequest(
      '/a/b',
      () => request,
      String,
      {},
      () => undefined,
    );
    const hasEnded = once(call, 'status');
    await eventually(() => Promise.resolve(createCall.mock.results.length), Boolean);
    if ('maxConcurrentStreams' in settings) call.cancel();
    await hasEnded;
    const { http2Stream } = createCall.mock.results[0]?.value as { http2Stream: Readable };
    await eventually(() => Promise.resolve(http2Stream.destroyed), Boolean);
  } finally {
    createCall.mockRestore();
    client.close();
    server.close();
  }
});

test('closed clients keep at most 64 unfinished handshakes with an untrusted node', async () => {
  const server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const peers: Socket[] = [];
  try {
    while (peers.length < 70) {
      const client = new Client(
        `127.0.0.1:${(server.address() as AddressInfo).port}`,
        credentials.createSsl(),
        {
          'grpc.ssl_target_name_override': 'n2',
          [SENDER_OPTION]: { id: 2, isUntrusted: true },
        },
      );
      client.getChannel().getConnectivityState(true);
      const [peer] = (await once(server, 'connection')) as [Socket];
      peers.push(peer);
      await once(peer, 'data');
      client.close();
    }
    await eventually(
      () => Promise.resolve(peers.filter(({ destroyed }) => !destroyed).length),
      (open) => open === 64,
    );
  } finally {
    for (const peer of peers) peer.destroy();
    server.close();
  }
});

test('a client closes a connection on which the requests of ended calls pile up', async () => {
  const server = http2.createServer({ settings: { maxConcurrentStreams: 0 } });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const createCall = jest.spyOn(Subchannel.prototype, 'createCall');
  const client = new Client(
    `127.0.0.1:${(server.address() as AddressInfo).port}`,
    credentials.createInsecure(),
  );
  try {
    const calls = Array.from({ length: 4200 }, () =>
      client.makeUnaryRequest(
        '/a/b',
        () => Buffer.alloc(0),
        String,
        {},
        () => undefined,
      ),
    );
    const [session] = (await once(server, 'session')) as [Http2Session];
    await eventually(
      () => Promise.resolve(createCall.mock.results.length),
      (count) => count === calls.length,
    );
    for (const call of calls) call.cancel();
    await eventually(() => Promise.resolve(session.destroyed), Boolean);
  } finally {
    createCall.mockRestore();
    client.close();
    server.close();
  }
});

test('a client that is closed during the resolution of its address dials nothing', async () => {
  const startConnecting = jest.spyOn(Subchannel.prototype, 'startConnecting').mockReturnValue();
  const [closed, open] = [1, 2].map((port) => new Client(`127.0.0.1:${port}`, credentials.createInsecure()));
  try {
    closed?.getChannel().getConnectivityState(true);
    closed?.close();
    open?.getChannel().getConnectivityState(true);
    await eventually(() => Promise.resolve(startConnecting.mock.calls.length), Boolean);
    const addresses = (startConnecting.mock.contexts as Subchannel[]).map((dialer) => dialer.getAddress());
    expect(new Set(addresses)).toEqual(new Set(['127.0.0.1:2']));
  } finally {
    open?.close();
    startConnecting.mockRestore();
  }
});

test('a stream that pauses after every chunk delivers all bytes in order, without waiting for more', async () => {
  const stream = new PassThrough();
  const [sent, received]: [Buffer[], Buffer[]] = [[], []];
  coalesceQueuedChunks(stream);
  stream.on('data', (chunk: Buffer) => {
    received.push(chunk);
    stream.pause();
    setImmediate(() => stream.resume());
  });
  for (const sizes of [[1], [1, 2, 3], [4095, 2, 16_384, 1], [4096, 4097, 7], [5]]) {
    for (const size of sizes) stream.push(sent[sent.push(randomBytes(size)) - 1]);
    while (Buffer.concat(received).length < Buffer.concat(sent).length) await once(stream, 'data');
  }
  expect(Buffer.concat(received).equals(Buffer.concat(sent))).toBe(true);
});

test('a connection whose session has stopped reading queues blocks, and not one object for each read', async () => {
  const socket = Object.assign(new Socket(), { _read: () => undefined });
  const filter = new FrameFilter(socket, 'server');
  const frame = Buffer.concat([Buffer.of(0, 32, 0, 0, 0, 0, 0, 0, 1), randomBytes(8192)]); // DATA
  for (const byte of frame) {
    socket.push(Buffer.of(byte));
    await new Promise(setImmediate);
  }
  const chunks: Buffer[] = [];
  filter.on('data', (chunk: Buffer) => chunks.push(chunk));
  while (Buffer.concat(chunks).length < frame.length) await new Promise(setImmediate);
  filter.destroy();
  expect(Buffer.concat(chunks)).toEqual(frame);
  expect(chunks.length).toBeLessThan(8);
});

test('a launch stream gets only one refusal', () => {
  const quota = { addForCall: () => undefined, freeBytesFor: () => Infinity };
  const tasks = new HomeTasks(
    {} as never,
    {} as never,
    undefined as never,
    quota as never,
    undefined as never,
  );
  const write = jest.fn(() => false);
  const stream = Object.assign(new EventEmitter(), { writable: true, write });
  tasks.serve(stream as never, { uid: 1000, isOwner: true } as never);
  const launch = { kind: 'launch', data: Buffer.alloc(0), start: { pid: -1 } };
  for (let count = 0; count < 3; count++) stream.emit('data', launch);
  expect(write.mock.calls).toEqual([
    [expect.objectContaining({ refusalCode: 'task-caller-exited' }), expect.any(Function)],
  ]);
});
