// Tests that an untrusted node cannot crash a process with messages that the code behind the gate keeps. The
// gate runs in a child process with a small heap, and nothing there ever releases a message. Needs no lab.
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';

// Sends descriptions of about 2 MB to a gated server or client, until the gate refuses one.
const SCRIPT = `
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

test.each(['request', 'response'])(
  'refuses a large %s of an untrusted node while the heap is half full, and still accepts a small one',
  async (direction) => {
    const flags = ['--max-old-space-size=128', '--max-semi-space-size=2'];
    const { stdout } = await promisify(execFile)(process.execPath, [...flags, '-e', SCRIPT, direction], {
      cwd: join(__dirname, '../..'),
    });
    expect(JSON.parse(stdout)).toEqual({
      large: expect.stringContaining('short of memory') as string,
      small: 'ok',
    });
  },
  120_000,
);
