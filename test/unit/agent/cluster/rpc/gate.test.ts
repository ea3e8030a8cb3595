// Tests the gate for messages from other machines: that every RPC has limits and no client avoids the gate,
// and, over real gRPC connections, what a peer can and cannot get past the gate.
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer, type Http2Server, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { credentials, status, type ServiceError } from '@grpc/grpc-js';
import { createGatedClient, decodeMessage } from '../../../../../agent/cluster/rpc/gate';
import { MessageSplitter } from '../../../../../agent/cluster/rpc/grpc-framing';
import { budgetOf, PeerBudget } from '../../../../../agent/cluster/rpc/peer-budget';
import { packageDefinition, type PeerClient } from '../../../../../proto';

const ROOT = join(__dirname, '../../../../..');
const TRUSTED = { id: 2 };
const UNTRUSTED = { id: 3, isUntrusted: true } as const;
/** The services that only the agent's own machine can reach. */
const LOCAL_SERVICES = ['Local', 'Tasks'];

function sourceFiles(folder: string, suffix: string): [path: string, text: string][] {
  return readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith(suffix))
    .map((name) => [`${folder}/${name}`, readFileSync(join(ROOT, folder, name), 'utf8')]);
}

const RPC_PATHS = sourceFiles('proto', '.proto')
  .flatMap(([, text]) => [...text.matchAll(/^service (\w+) \{([^]*?)^\}/gm)])
  .filter(([, service = '']) => !LOCAL_SERVICES.includes(service))
  .flatMap(([, service, body = '']) =>
    [...body.matchAll(/^\s*rpc (\w+)/gm)].map(([, method]) => `/krg.${service}/${method}`),
  );

const repeat = (bytes: readonly number[], count: number): Buffer =>
  Buffer.alloc(bytes.length * count, Buffer.from(bytes));
const encode = (method: string, reply: object): Buffer =>
  packageDefinition['krg.Peer']?.[method]?.responseSerialize(reply) as Buffer;

test('bounds and validates both directions of every RPC in the .proto files', () => {
  expect(RPC_PATHS).toEqual(
    expect.arrayContaining(['/krg.Peer/Log', '/krg.TaskHost/Host', '/krg.Join/Join']),
  );
  const [oversized, truncated] = [Buffer.alloc((16 << 20) + 1), Buffer.from([0xfa, 0x3f, 9])];
  for (const path of RPC_PATHS)
    for (const direction of ['request', 'response'] as const) {
      const outcomes = [Buffer.alloc(0), oversized, truncated].map((bytes) =>
        Object.keys(decodeMessage(path, direction, bytes, TRUSTED)),
      );
      expect([path, direction, ...outcomes.flat()]).toEqual([
        path,
        direction,
        'message',
        'problem',
        'problem',
      ]);
    }
});

test('is the only module of the agent that creates clients or servers for other machines', () => {
  const creators = sourceFiles('agent', '.ts').filter(([, text]) =>
    /new (\S+\.krg\.\w+|(grpc\.)?(Server|Client))\(|make\w*ClientConstructor\(/.test(text),
  );
  expect(creators.map(([path]) => path).sort()).toEqual([
    'agent/api/services/local-service.ts',
    'agent/cluster/rpc/gate.ts',
  ]);
});

test.each([
  ['empty submessages', 'ListProcesses', repeat([0x0a, 0], 1e6), /more than 500000 values/],
  [
    'a packed list',
    'Watch',
    Buffer.concat([Buffer.from([0x32, 0x80, 0x80, 0x40]), repeat([1], 1 << 20)]),
    /values/,
  ],
  ['unknown fields', 'Locate', repeat([0x78, 0], 1e5), /more than 20000 values/],
  ['submessages that pose as numbers', 'ListProcesses', repeat([0x08, 0], 10), /wrong wire type/],
  ['nested groups', 'Locate', repeat([0x7b], 100), /unsupported wire type 3/],
  [
    'a field that overruns its message',
    'ListProcesses',
    Buffer.from([0x0a, 1, 0x08, 1]),
    /beyond its message/,
  ],
])('rejects %s before decoding', (_label, method, bytes, problem) => {
  expect(decodeMessage(`/krg.Peer/${method}`, 'response', bytes, UNTRUSTED)).toEqual({
    problem: expect.stringMatching(problem) as string,
  });
});

test('accepts the listing of a busy node, the gossip of the largest cluster, and maps', () => {
  const row = {
    pid: 131_200,
    ppid: 1,
    node: 2,
    home: 2,
    comm: 'x',
    args: ['x', '-v'],
    state: 'S',
    allow: [2],
  };
  const listing = encode('ListProcesses', { processes: new Array<object>(60_000).fill(row) });
  const facts = { node: 255, cpus: 8, cpuFeatures: new Array<string>(200).fill('avx512_vnni') };
  const gossip = encode('Gossip', {
    facts: new Array<object>(255).fill(facts),
    window: { rows: new Array<number>(255 * 14).fill(1), columns: 14 },
    swim: [{ rumors: new Array<object>(255).fill({ node: 1, bootId: Buffer.alloc(16) }) }],
  });
  const chunk = { start: { environment: { A: 'b' } } };
  const task = packageDefinition['krg.TaskHost']?.['Host']?.requestSerialize(chunk) as Buffer;
  expect(Object.keys(decodeMessage('/krg.Peer/ListProcesses', 'response', listing, TRUSTED))).toEqual([
    'message',
  ]);
  expect(Object.keys(decodeMessage('/krg.Peer/Gossip', 'response', gossip, UNTRUSTED))).toEqual(['message']);
  expect(decodeMessage('/krg.TaskHost/Host', 'request', task, TRUSTED)).toMatchObject({ message: chunk });
});

test("replaces control characters only in a restricted sender's display texts", () => {
  const bytes = encode('ListProcesses', { processes: [{ comm: 'é\x1b[2J', args: ['a\nb'] }] });
  const decodeFrom = (sender: typeof TRUSTED): unknown =>
    decodeMessage('/krg.Peer/ListProcesses', 'response', bytes, sender);
  expect(decodeFrom(UNTRUSTED)).toMatchObject({ message: { processes: [{ comm: 'é?[2J', args: ['a?b'] }] } });
  expect(decodeFrom(TRUSTED)).toMatchObject({ message: { processes: [{ comm: 'é\x1b[2J' }] } });
});

afterEach(() => {
  jest.restoreAllMocks();
  jest.useRealTimers();
});

function frame(message: Buffer, flag = 0): Buffer {
  const header = Buffer.from([flag, 0, 0, 0, 0]);
  header.writeUInt32BE(message.length, 1);
  return Buffer.concat([header, message]);
}

test('reassembles messages from single bytes, and rejects a chunk full of empty messages', () => {
  const messages = [frame(Buffer.from('abc')), frame(Buffer.alloc(0))];
  const splitter = new MessageSplitter(3);
  expect([...Buffer.concat(messages)].flatMap((byte) => splitter.write(Buffer.of(byte)))).toEqual(messages);
  expect(() => splitter.write(Buffer.alloc(16_000))).toThrow('too many messages');
  expect(() => new MessageSplitter(2).write(frame(Buffer.from('abc')))).toThrow('larger than max');
});

test('delays the messages of a peer without time left, in order, and drops them beyond the memory limit', () => {
  jest.useFakeTimers();
  const budget = new PeerBudget({ cpuShare: 1, burstMs: 10, maxWaitingBytes: 25_000, maxPartialBytes: 0 });
  const handled: number[] = [];
  budget.charge(500);
  const admitted = [1, 2, 3].map((id) => budget.admit(10_000, () => handled.push(id)));
  expect([admitted, handled]).toEqual([[true, true, false], []]);
  jest.runAllTimers();
  expect(handled).toEqual([1, 2]);
});

describe('a gated client', () => {
  let server: Http2Server;
  let client: PeerClient;
  let requestHeaders: IncomingHttpHeaders;
  const sender = { id: 4, isUntrusted: true } as const;
  let response: { headers?: object; body?: Buffer; trailers?: object };

  function respond(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    requestHeaders = headers;
    stream.on('error', () => undefined).resume();
    stream.respond({ 'content-type': 'application/grpc', ...response.headers }, { waitForTrailers: true });
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': 0, ...response.trailers }));
    stream.end(response.body);
  }
  const callLocate = (options = {}): Promise<unknown> =>
    new Promise((resolve) => void client.locate({}, options, (error, reply) => resolve(error ?? reply)));

  beforeAll(async () => {
    server = createServer().on('stream', respond).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    client = createGatedClient('Peer', sender, address, credentials.createInsecure(), {
      'grpc.enable_http_proxy': 0,
    });
  });
  afterAll(() => {
    client.close();
    server.close();
  });

  test('gives a call a deadline, and fails the call if the response is invalid or missing', async () => {
    response = { body: frame(encode('Locate', { node: 256 })) };
    expect(await callLocate()).toMatchObject({
      code: status.DATA_LOSS,
      details: 'invalid response: node is not a valid node ID',
    });
    expect(requestHeaders).toHaveProperty('grpc-timeout');
    response = {};
    expect(await callLocate()).toMatchObject({ details: 'No message received' });
  });

  test('rejects a compressed response', async () => {
    response = {
      headers: { 'grpc-encoding': 'gzip' },
      body: frame(gzipSync(encode('Locate', { node: 1 })), 1),
    };
    expect(await callLocate()).toMatchObject({ details: expect.stringContaining('compressed') as string });
  });

  test("shortens the peer's error text, and drops its control characters and metadata", async () => {
    response = { trailers: { 'grpc-status': 2, 'grpc-message': `%1B[2J${'x'.repeat(5000)}`, secret: 'a' } };
    const { details, metadata } = (await callLocate()) as ServiceError;
    expect([details, metadata.getMap()]).toEqual([`?[2J${'x'.repeat(1996)}`, {}]);
  });

  test("holds a response while the peer has no time left, but not beyond the call's deadline", async () => {
    response = { body: frame(encode('Locate', { node: 1 })) };
    jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'performance'] });
    budgetOf(sender).chargeArrival(2000); // overdraws the budget for about 4 s
    const admit = jest.spyOn(budgetOf(sender), 'admit');
    const expiring = callLocate({ deadline: Date.now() + 300 });
    const patient = callLocate();
    // Wait until the gate has both responses, and grpc-js has ended both calls and stopped its own deadline timers.
    while (admit.mock.calls.length < 2) await nextTurn();
    response = {};
    await callLocate();
    jest.advanceTimersByTime(300);
    expect(await expiring).toMatchObject({ code: status.RESOURCE_EXHAUSTED });
    const measure = jest.spyOn(budgetOf(sender), 'measure');
    jest.advanceTimersByTime(10_000);
    await nextTurn(); // the expired response has the first turn
    jest.advanceTimersByTime(10_000);
    expect(await patient).toMatchObject({ node: 1 });
    expect(measure).toHaveBeenCalled();
  });
});

test.each(['constructor', 'toString', 'unix'])('treats the address %s as a host name', (host) => {
  const client = createGatedClient('Peer', UNTRUSTED, `${host}:7700`, credentials.createInsecure(), {});
  expect(client.getChannel().getTarget()).toBe(`dns:///${host}:7700`);
  client.close();
});
