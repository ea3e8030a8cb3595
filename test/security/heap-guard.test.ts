// Tests that an untrusted node cannot crash a process with messages that the code behind the gate keeps, or with
// the frames of many relays. The code runs in a child process with a small heap. Needs no lab.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

// Sends descriptions of about 2 MB to a gated server or client, until the gate refuses one.
const GATE_SCRIPT = `
const { credentials, ServerCredentials } = require('@grpc/grpc-js');
const { createGatedClient, createGatedServer } = require('./dist/agent/cluster/rpc/gate');
const { unary } = require('./dist/agent/cluster/rpc/handlers');
const { packageDefinition } = require('./dist/proto');
const [direction] = process.argv.slice(1);
const [trusted, untrusted] = [{ id: 1 }, { id: 2, isUntrusted: true }];
const description = { processes: [{ args: new Array(15).fill('\\u0100' + 'x'.repeat(131_000)) }] };
const kept = [];
const handlers = {
  Describe: unary(async () => ({ description })),
  Prepare: unary(async (request) => (kept.push(request), {})),
  Locate: unary(async () => ({})),
};
const options = { 'grpc.enable_http_proxy': 0 };
const caller = direction === 'request' ? untrusted : trusted;
const server = createGatedServer([{ service: packageDefinition['krg.Peer'], handlers }], () => caller, options);
server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), async (_error, port) => {
  const callee = direction === 'request' ? trusted : untrusted;
  const client = createGatedClient('Peer', callee, '127.0.0.1:' + port, credentials.createInsecure(), options);
  const call = (method, request) =>
    new Promise((resolve) => client[method](request, (error, reply) => (kept.push(reply), resolve(error))));
  let error;
  while (!error) error = await (direction === 'request' ? call('Prepare', { description }) : call('Describe', {}));
  console.log(JSON.stringify({ large: error.details, small: (await call('Locate', {}))?.details ?? 'ok' }));
  process.exit(0);
});`;

// Fills the queues of 200 trees, whose deputies have stopped or whose barriers never pass.
const QUEUE_SCRIPT = `
const { BarrierQueue } = require('./dist/agent/migration/trees/barrier-queue');
const { RelayWindow } = require('./dist/agent/migration/trees/relay-window');
const { encodeFrame, FRAME, ReceivedFrame } = require('./dist/agent/platform/wire/frames');
const newFrame = () => new ReceivedFrame(FRAME.stopped, [encodeFrame(FRAME.stopped, Buffer.alloc(8))]);
const kept = [];
const fill = {
  window() {
    const window = new RelayWindow({ forward: (...write) => kept.push(write) }, 0, () => {});
    let count = 0;
    for (; !window.hasOverflowed; count++) window.forward(newFrame());
    return count;
  },
  barrier() {
    const queue = new BarrierQueue(() => new Promise(() => {}));
    kept.push(queue);
    let count = 0;
    for (; !queue.isFull; count++) queue.add(newFrame(), ((frame) => () => frame)(newFrame()));
    return count;
  },
}[process.argv[1]];
const counts = Array.from({ length: 200 }, fill);
console.log(JSON.stringify({ first: counts[0], shortest: Math.min(...counts) }));`;

async function runWithSmallHeap(script: string, argument: string): Promise<Record<string, unknown>> {
  const args = ['--max-old-space-size=128', '--max-semi-space-size=2', '-e', script, argument];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: join(__dirname, '../..') });
  return JSON.parse(stdout) as Record<string, unknown>;
}

test.each(['window', 'barrier'])(
  'keeps further %s queues short while the heap is half full',
  async (kind) => {
    const { first, shortest } = await runWithSmallHeap(QUEUE_SCRIPT, kind);
    expect(first).toBeGreaterThan(10_000);
    expect(shortest).toBeGreaterThan(0);
    expect(shortest).toBeLessThan(1000);
  },
  120_000,
);

test.each(['request', 'response'])(
  'refuses a large %s of an untrusted node while the heap is half full, and still accepts a small one',
  async (direction) => {
    expect(await runWithSmallHeap(GATE_SCRIPT, direction)).toEqual({
      large: expect.stringContaining('short of memory') as string,
      small: 'ok',
    });
  },
  120_000,
);

test('refuses further preflights while stalled dumps keep large results', async () => {
  const script = `const load = (name) => require('./dist/agent/migration/preflight/' + name);
    load('tree-facts').gatherLocalFacts = async () => ({ maps: Array(500_000).fill(0) });
    const kept = [];
    (async () => {
      for (;;) kept.push(await load('large-trees').gatherTreeFacts({ uid: 1000 }));
    })().catch(({ refusal }) => console.log(JSON.stringify({ code: refusal.code, hasKeptSome: kept.length > 5 })));`;
  expect(await runWithSmallHeap(script, '')).toEqual({ code: 'tree-too-large', hasKeptSome: true });
});
