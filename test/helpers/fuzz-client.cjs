// RPC fuzzer for the agents of a lab. Usage: node fuzz-client.cjs COUNT SEED [ADDRESS...]
//
// Without addresses, sends random requests to the local agent's Unix sockets as the current user. With
// addresses, sends random requests to those agents over TLS, using this node's certificate. Prints the number
// of replies of each kind as JSON.
'use strict';

const { readFileSync } = require('node:fs');
const http2 = require('node:http2');
const net = require('node:net');
const tls = require('node:tls');
const fc = require('fast-check');
const { FRAME } = require('../../dist/proto/generated/control');
const { encodeControl } = require('../../dist/agent/platform/wire/control');
const { encodeFrame } = require('../../dist/agent/platform/wire/frames');
const definitions = require('../../proto/generated/krg.json').nested.krg.nested;
const { packageDefinition } = require('../../dist/proto');

// the user on whose behalf a node makes requests; no account has this ID
const ACTOR = { uid: 60001, gid: 60001, pid: 0 };
const CONCURRENCY = 64;
const REPLY_TIMEOUT_MS = 250; // some requests wait for an event that never occurs
const MAX_BATCH_SIZE = 1000;
const [, , count, seed, ...addresses] = process.argv;
const isNode = addresses.length > 0;
// RPCs to skip because an authorized caller would be obeyed: these RPCs power off, remove or drain nodes,
// write files on this machine, or kill processes. Only unprivileged users fuzz all RPCs, because their calls
// are refused.
const HARMFUL = isNode
  ? ['Power']
  : process.getuid() === 0
    ? ['Power', 'Remove', 'Drain', 'Control', 'Checkpoint']
    : [];

// Picks plausible values most of the time, so that most messages pass parsing and some also pass validation.
const mostly = (usual, unusual) =>
  fc.oneof({ weight: 60, arbitrary: usual }, { weight: 1, arbitrary: unusual });
const commonStrings = fc.constantFrom(
  '',
  '..',
  '../../etc/passwd',
  '/etc/shadow',
  'a/../../b',
  'n1',
  'n2',
  'home',
  'balance',
  'process',
  'user',
  'group',
  'kill',
  'renice',
  'pipe',
  'tty',
  'file',
  'threads',
  'machine',
  'environ',
  'fd',
  'launch',
  'prepare',
  'state',
  'code',
  'begin',
  'due',
  'end',
  'SIGTERM',
  '{}',
  '%s%n',
  'x'.repeat(5000),
);
const text = mostly(
  commonStrings,
  fc.oneof(
    fc.constantFrom('a\0b', 'x'.repeat(200_000), '\ud800'),
    // Build Unicode strings by hand, because fast-check's own full-Unicode generator takes two seconds to
    // initialize.
    fc.array(fc.nat(0x10ffff), { maxLength: 40 }).map((points) => String.fromCodePoint(...points)),
  ),
);
const uint32 = mostly(
  fc.constantFrom(0, 1, 2, 3, 7, 63, 131172, 131173, 131174),
  fc.constantFrom(64, 65536, 65600, 4194303, 4194304, 8388609, 2 ** 28, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1),
);
const double = mostly(
  fc.constantFrom(0, 1, 2, 3, 4),
  fc.constantFrom(-1, 0.5, 1e-300, 1e300, Infinity, -Infinity, NaN, 2 ** 53),
);
const plain = {
  uint32,
  string: text,
  double,
  bool: fc.boolean(),
  bytes: fc.uint8Array({ maxLength: 64 }).map((bytes) => Buffer.from(bytes)),
  int32: fc.constantFrom(0, 1, 9, 15, 19, -1, -20, 64, 1000, 2 ** 31 - 1, -(2 ** 31)),
  sint32: fc.constantFrom(0, -1, 2 ** 31 - 1),
  sint64: fc.constantFrom(0, -1, 1024, 2 ** 53),
  uint64: mostly(fc.constantFrom(0, 1, 4096, 2 ** 30), fc.constantFrom(2 ** 40, 2 ** 53, 2 ** 63)),
};
// Types with a short encoding. Their oversized arrays need many more elements to approach the message size
// limit.
const SHORT = { uint32: 0, double: 0 };
// always present, because the agent does nothing without these fields
const REQUIRED_FIELDS = /^(pid|tree|description|migrationId)$/;
const arbitraryCache = new Map();

function messageArbitrary(type) {
  if (type === 'Actor') return fc.constant(ACTOR);
  if (!arbitraryCache.has(type)) {
    const fields = Object.entries(definitions[type].fields ?? {}).map(([name, field]) => {
      const value = plain[field.type] ?? messageArbitrary(field.type);
      if (field.keyType !== undefined) return [name, fc.dictionary(text, value, { maxKeys: 3 })];
      if (field.rule === 'repeated')
        return [
          name,
          mostly(
            fc.array(value, { maxLength: 5 }),
            value.map((item) => new Array(field.type in SHORT ? 30_000 : 100).fill(item)),
          ),
        ];
      return [name, field.type in plain || REQUIRED_FIELDS.test(name) ? value : fc.option(value)];
    });
    arbitraryCache.set(
      type,
      fc.record(Object.fromEntries(fields), {
        requiredKeys: fields.map(([name]) => name).filter((name) => REQUIRED_FIELDS.test(name)),
      }),
    );
  }
  return arbitraryCache.get(type);
}

// Corrupts one message in five, by overwriting a byte and sometimes truncating the message there.
const corruption = fc.oneof(
  { weight: 4, arbitrary: fc.constant(undefined) },
  { weight: 1, arbitrary: fc.tuple(fc.nat(100), fc.nat(255)) },
);
const corrupt = (bytes, mutation) => {
  if (mutation === undefined || bytes.length === 0) return bytes;
  bytes[mutation[0] % bytes.length] = mutation[1];
  return mutation[1] % 4 === 0 ? bytes.subarray(0, mutation[0] % bytes.length) : bytes;
};

const framed = (bytes) => {
  const header = Buffer.alloc(5);
  header.writeUInt32BE(bytes.length, 1);
  return Buffer.concat([header, bytes]);
};

const counters = {};
const increment = (counter) => {
  counters[counter] = (counters[counter] ?? 0) + 1;
};

function sendCall(session, path, messages) {
  return new Promise((resolve) => {
    const stream = session.request({
      ':method': 'POST',
      ':path': path,
      'content-type': 'application/grpc',
      te: 'trailers',
      'grpc-timeout': `${REPLY_TIMEOUT_MS}m`,
    });
    const timer = setTimeout(() => stream.close(http2.constants.NGHTTP2_CANCEL), 2 * REPLY_TIMEOUT_MS);
    const onHeaders = (headers) =>
      headers['grpc-status'] === undefined ? undefined : increment(`status ${headers['grpc-status']}`);
    stream
      .on('response', onHeaders)
      .on('trailers', onHeaders)
      .on('error', () => {
        increment('broken');
        session.destroy(); // the session may have exceeded a limit and would reject all further calls
      })
      .on('close', () => {
        clearTimeout(timer);
        resolve();
      })
      .resume();
    for (const message of messages) stream.write(framed(message));
    stream.end();
  });
}

const credentials = () =>
  Object.fromEntries(['ca', 'cert', 'key'].map((name) => [name, readFileSync(`/run/krg/tls/${name}.pem`)]));
const connectTls = (address, protocol) =>
  tls.connect({
    host: address,
    port: 7700,
    ALPNProtocols: [protocol],
    checkServerIdentity: () => undefined,
    ...credentials(),
  });

function sessionTo(address) {
  const connected = address === undefined ? net.connect('/run/krg/krgd.sock') : connectTls(address, 'h2');
  connected.on('error', () => increment('refused'));
  return http2
    .connect('http://krg', { createConnection: () => connected })
    .on('error', () => increment('session ended'));
}

// All RPCs that the agent serves on the node-to-node port, or on the Unix socket for command-line tools.
const methods = (isNode ? ['Peer', 'TaskHost'] : ['Local', 'Tasks']).flatMap((service) =>
  Object.entries(definitions[service].methods)
    .filter(([name]) => !HARMFUL.includes(name))
    .map(([name, method]) => [service, name, method]),
);

async function fuzzRpcs(address, number, offset) {
  const calls = await fc.sample(
    fc.constantFrom(...methods).chain(([service, name, { requestType, requestStream }]) =>
      fc.tuple(
        fc.constant([service, name]),
        fc.array(fc.tuple(messageArbitrary(requestType), corruption), {
          minLength: 1,
          maxLength: requestStream ? 4 : 1,
        }),
      ),
    ),
    { numRuns: number, seed: Number(seed) + offset },
  );
  let session = sessionTo(address);
  const worker = async () => {
    for (let call = calls.pop(); call !== undefined; call = calls.pop()) {
      if (session.destroyed || session.closed) session = sessionTo(address);
      const [[service, name], messages] = call;
      const bytes = messages.map(([message, mutation]) =>
        corrupt(packageDefinition[`krg.${service}`][name].requestSerialize(message), mutation),
      );
      await sendCall(session, packageDefinition[`krg.${service}`][name].path, bytes);
      increment('messages');
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
  session.destroy();
}

/**
 * Writes arbitrary data to a new connection, and waits until the agent closes the connection. Closes the
 * connection itself after a timeout.
 */
function sendRaw(socket, pieces) {
  return new Promise((resolve) => {
    socket
      .on('error', () => undefined)
      .on('close', () => {
        clearTimeout(timer);
        resolve();
      })
      .resume();
    const timer = setTimeout(() => socket.destroy(), REPLY_TIMEOUT_MS);
    for (const piece of pieces) socket.write(piece);
    socket.end();
    increment('blurted');
  });
}

const frame = fc
  .tuple(fc.nat(90), fc.uint8Array({ maxLength: 40 }), fc.constantFrom(0, 0, 0, 0, 1, 2 ** 20, 2 ** 32 - 60))
  .map(([type, bytes, more]) => {
    const header = Buffer.alloc(5);
    header.writeUInt32LE(bytes.length + 1 + more, 0);
    header.writeUInt8(type, 4);
    return Buffer.concat([header, bytes]);
  });
const viewId = fc.constantFrom(0, 1, 2, 131173, 2 ** 32 - 1);
const viewName = fc.oneof(fc.constantFrom('threads', 'environ', 'fd', '../1/environ'), fc.string());
const viewFrame = fc
  .tuple(
    fc.constantFrom(
      [FRAME.view, 'ViewRequest'],
      [FRAME.viewFile, 'ViewFileRequest'],
      [FRAME.viewReader, 'ViewReader'],
    ),
    fc.record({
      kinds: fc.array(viewName),
      name: viewName,
      node: viewId,
      pid: viewId,
      tid: viewId,
      uid: viewId,
    }),
  )
  .map(([[type, name], fields]) => encodeFrame(type, encodeControl(name, fields)));

const nodeText = fc.constantFrom('', '2', 'NaN', 'all', 'n1,n9');
const FLAGS = ['locked', 'filtered', 'survive', 'holdOutput', 'nodeFiles', 'nodeNetwork'];
const runOptions = fc
  .record({
    pid: fc.constantFrom(-1, 1, 131173),
    connection: fc.constantFrom(-1, 3),
    placement: fc.constantFrom('home', 'nowhere'),
    ...{ node: nodeText, allow: nodeText, deny: nodeText },
    ...Object.fromEntries(FLAGS.map((name) => [name, fc.boolean()])),
  })
  .map((options) => encodeControl('RunOptions', options));
const runFrame = fc
  .tuple(
    fc.integer({ min: FRAME.run, max: FRAME.restartAccepted }),
    fc.oneof(runOptions, fc.uint8Array({ maxLength: 40 })),
  )
  .map(([type, payload]) => encodeFrame(type, Buffer.from(payload)));

async function fuzzRaw(open, piece, number) {
  const all = await fc.sample(fc.array(piece, { minLength: 1, maxLength: 6 }), {
    numRuns: number,
    seed: Number(seed),
  });
  const worker = async () => {
    for (let pieces = all.pop(); pieces !== undefined; pieces = all.pop()) await sendRaw(open(), pieces);
  };
  await Promise.all(Array.from({ length: 8 }, worker));
}

(async () => {
  const lines = Math.ceil(Number(count) / 50);
  for (let done = 0; done < Number(count); done += MAX_BATCH_SIZE) {
    const number = Math.min(MAX_BATCH_SIZE, Number(count) - done);
    for (const address of isNode ? addresses : [undefined])
      await fuzzRpcs(address, Math.ceil(number / (addresses.length || 1)), done);
  }
  if (isNode) await fuzzRaw(() => connectTls(addresses[0], 'krg-relay'), frame, lines);
  else
    for (const name of ['run.sock', 'view.sock', 'krgd.sock'])
      await fuzzRaw(
        () => net.connect(`/run/krg/${name}`),
        fc.oneof(name === 'run.sock' ? runFrame : viewFrame, frame),
        lines,
      );
  process.stdout.write(`${JSON.stringify(counters)}\n`);
  process.exit(0);
})();
