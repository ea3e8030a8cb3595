// Tests that a peer cannot occupy the agent with HTTP/2 frames that carry no message. The attacker writes raw
// frames to a gated server, and answers a gated client with raw frames.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { credentials, Metadata, ServerCredentials } from '@grpc/grpc-js';
import { createGatedClient, createGatedServer } from '../../agent/cluster/rpc/gate';
import { packageDefinition } from '../../proto';

const [DATA, HEADERS, SETTINGS, GOAWAY] = [0, 1, 4, 7];
const END_HEADERS = 4;
const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');

function frame(type: number, flags: number, stream: number, payload: readonly number[] | Buffer): Buffer {
  const header = Buffer.of(0, 0, 0, type, flags, 0, 0, 0, stream);
  header.writeUIntBE(payload.length, 0, 3);
  return Buffer.concat([header, Buffer.from(payload)]);
}

function headers(fields: Record<string, string>): Buffer {
  const literal = (text: string): number[] => [text.length, ...Buffer.from(text)];
  const block = Object.entries(fields).flatMap(([name, value]) => [0, ...literal(name), ...literal(value)]);
  return frame(HEADERS, END_HEADERS, 1, block);
}

const repeat = (bytes: Buffer): Buffer => Buffer.alloc(bytes.length * 2000, bytes);
const HELLO = Buffer.concat([frame(SETTINGS, 0, 0, []), frame(SETTINGS, 1, 0, [])]);
const FRAGMENTS = Buffer.concat([frame(DATA, 0, 1, [0, 0, 0, 16, 0]), repeat(frame(DATA, 0, 1, [0]))]);
const GOODBYES = repeat(frame(GOAWAY, 0, 0, [0, 0, 0, 1, 0, 0, 0, 0]));
const CONTENT_TYPE = { 'content-type': 'application/grpc' };

// Both ends run in this process, so the limit counts polls. A single timer could expire while the process waits
// for a CPU, before either end has read anything.
async function isDisconnected(socket: Socket): Promise<boolean> {
  socket.on('error', () => undefined).resume();
  for (let poll = 0; poll < 300 && !socket.closed; poll++) await delay(10);
  return socket.closed;
}

async function listen(accept: (socket: Socket) => void): Promise<{ port: number; close: () => void }> {
  const listener = createServer(accept).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  return { port: (listener.address() as AddressInfo).port, close: () => void listener.close() };
}

test('a server disconnects a client that sends a message in single bytes', async () => {
  const service = packageDefinition['krg.Join'] ?? {};
  const server = createGatedServer([{ service, handlers: {} }], () => ({ unknownAt: 'attacker' }), {});
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure());
  const { port, close } = await listen((socket) => injector.injectConnection(socket));
  const request = { ':method': 'POST', ':scheme': 'http', ':path': '/krg.Join/Join', ':authority': 'n1' };
  const attacker = connect(port, '127.0.0.1');
  attacker.write(Buffer.concat([PREFACE, HELLO, headers({ ...request, ...CONTENT_TYPE }), FRAGMENTS]));
  try {
    expect(await isDisconnected(attacker)).toBe(true);
  } finally {
    attacker.destroy();
    server.forceShutdown();
    close();
  }
});

test.each([
  ['a message in single bytes', Buffer.concat([headers({ ':status': '200', ...CONTENT_TYPE }), FRAGMENTS])],
  ['interim responses', repeat(headers({ ':status': '103' }))],
  ['many GOAWAY frames', GOODBYES],
])('a client disconnects from a server that sends %s', async (_name, frames) => {
  let accept: (socket: Socket) => void = () => undefined;
  const accepted = new Promise<Socket>((resolve) => (accept = resolve));
  const { port, close } = await listen(accept);
  const sender = { id: 4, isUntrusted: true } as const;
  const client = createGatedClient('Peer', sender, `127.0.0.1:${port}`, credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
  });
  client.locate({}, () => undefined);
  const attacker = await accepted;
  attacker.write(HELLO);
  // The first call opens stream 1.
  const requestStart = Buffer.of(HEADERS, END_HEADERS, 0, 0, 0, 1);
  attacker.on('data', (bytes: Buffer) => bytes.includes(requestStart) && attacker.write(frames));
  try {
    expect(await isDisconnected(attacker)).toBe(true);
  } finally {
    attacker.destroy();
    client.close();
    close();
  }
});

test('neither decodes nor logs the metadata of a peer', () => {
  const received = { 'grpc-status': '5', 'many-bin': ','.repeat(4000), 'invalid!': 'name' };
  expect(Metadata.fromHttp2Headers(received).toJSON()).toEqual({ 'grpc-status': ['5'] });
});
