// Tests the gate for messages from other machines: that every RPC has limits and no client avoids the gate,
// and, over real gRPC connections, what a peer can and cannot get past the gate.
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer, type Http2Server, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { credentials, status, type ServiceError } from '@grpc/grpc-js';
import { createGatedClient, decodeMessage, type Sender } from '../../../../../agent/cluster/rpc/gate';
import { packageDefinition, type PeerClient } from '../../../../../proto';

const ROOT = join(__dirname, '../../../../..');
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
        Object.keys(decodeMessage(path, direction, bytes, 'node')),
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
  ['empty submessages', 'ListProcesses', repeat([0x0a, 0], 1e6), /more than 4000000 values/],
  [
    'a packed list',
    'Watch',
    Buffer.concat([Buffer.from([0x32, 0x80, 0x80, 0x80, 0x02]), repeat([1], 1 << 22)]),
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
  expect(decodeMessage(`/krg.Peer/${method}`, 'response', bytes, 'other')).toEqual({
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
  expect(Object.keys(decodeMessage('/krg.Peer/ListProcesses', 'response', listing, 'node'))).toEqual([
    'message',
  ]);
  expect(Object.keys(decodeMessage('/krg.Peer/Gossip', 'response', gossip, 'other'))).toEqual(['message']);
  expect(decodeMessage('/krg.TaskHost/Host', 'request', task, 'node')).toMatchObject({ message: chunk });
});

test("replaces control characters only in a rootless agent's display texts", () => {
  const bytes = encode('ListProcesses', { processes: [{ comm: 'é\x1b[2J', args: ['a\nb'] }] });
  const decodeFrom = (sender: Sender): unknown =>
    decodeMessage('/krg.Peer/ListProcesses', 'response', bytes, sender);
  expect(decodeFrom('other')).toMatchObject({ message: { processes: [{ comm: 'é?[2J', args: ['a?b'] }] } });
  expect(decodeFrom('node')).toMatchObject({ message: { processes: [{ comm: 'é\x1b[2J' }] } });
});

test.each([
  [{ labels: ['\u001b[2J'] }],
  [{ labels: ['a,b'] }],
  [{ labels: ['x'.repeat(33)] }],
  [{ labels: new Array<string>(17).fill('x') }],
  [{ gpus: 65 }],
  [{ cpuFeatures: new Array<string>(257).fill('x') }],
])('rejects the gossiped facts %j', (facts) => {
  expect(decodeMessage('/krg.Peer/Gossip', 'response', encode('Gossip', { facts: [facts] }), 'node')).toEqual(
    {
      problem: expect.stringMatching(/labels|gpus|cpuFeatures/) as string,
    },
  );
});

function frame(message: Buffer): Buffer {
  const header = Buffer.from([0, 0, 0, 0, 0]);
  header.writeUInt32BE(message.length, 1);
  return Buffer.concat([header, message]);
}

describe('a gated client', () => {
  let server: Http2Server;
  let client: PeerClient;
  let requestHeaders: IncomingHttpHeaders;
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
    client = createGatedClient('Peer', 'other', address, credentials.createInsecure(), {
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

  test("shortens the peer's error text, and drops its control characters and metadata", async () => {
    response = { trailers: { 'grpc-status': 2, 'grpc-message': `%1B[2J${'x'.repeat(5000)}`, secret: 'a' } };
    const { details, metadata } = (await callLocate()) as ServiceError;
    expect([details, metadata.getMap()]).toEqual([`?[2J${'x'.repeat(1996)}`, {}]);
  });
});

test.each(['constructor', 'toString', 'unix'])('treats the address %s as a host name', (host) => {
  const client = createGatedClient('Peer', 'other', `${host}:7700`, credentials.createInsecure(), {});
  expect(client.getChannel().getTarget()).toBe(`dns:///${host}:7700`);
  client.close();
});
