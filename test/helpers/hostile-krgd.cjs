// The real agent, modified in the way that root on an untrusted node can modify it. hostile-agent.ts starts
// this script in a lab node and documents the variables that the test's code can use. The script evaluates
// the JavaScript that arrives on the Unix socket in HOSTILE_SOCKET, and replies with the result as JSON.
'use strict';

const { rmSync } = require('node:fs');
const { createServer } = require('node:net');
const { join } = require('node:path');
const grpc = require('@grpc/grpc-js');

/** Loads one of krg's compiled modules, such as `agent/platform/wire/frames`. */
const load = (file) => require(join(__dirname, '../../dist', file));

/** Replaces an exported function of one of krg's modules with `wrap(original)`. */
function patch(file, name, wrap) {
  const module = load(file);
  if (typeof module[name] !== 'function') throw new Error(`${file} exports no function ${name}`);
  module[name] = wrap(module[name]);
}

const hostile = { forgers: {}, lastRequest: {}, relays: [], deps: undefined, tls: undefined };

// A Buffer is sent as it is, so that a test can send bytes that no serializer would produce.
const allowRaw = (serialize) => (message) => (Buffer.isBuffer(message) ? message : serialize(message));

function withForgery(method, handler) {
  const forge = (reply, call) => hostile.forgers[method]?.(reply, call.request) ?? reply;
  return (call, respond) => {
    hostile.lastRequest[method] = call.request;
    if (respond === undefined) {
      const write = call.write.bind(call);
      call.write = (message, ...rest) => write(forge(message, call), ...rest);
      return handler(call);
    }
    return handler(call, async (error, reply) => {
      try {
        respond(error, error ? reply : await forge(reply, call));
      } catch (thrown) {
        respond(thrown);
      }
    });
  };
}

const { register } = grpc.Server.prototype;
grpc.Server.prototype.register = function (path, handler, serialize, ...rest) {
  const [, service, method] = path.split('/');
  return service === 'krg.Peer' || service === 'krg.TaskHost'
    ? register.call(this, path, withForgery(method, handler), allowRaw(serialize), ...rest)
    : register.call(this, path, handler, serialize, ...rest);
};

patch('agent/api/services/peer-service', 'servePeers', (serve) => async (deps, tls, ...rest) => {
  const listener = await serve(deps, tls, ...rest);
  Object.assign(hostile, { deps, tls });
  return listener;
});
patch('agent/migration/target/relay-server', 'attachRelay', (attach) => (...args) => {
  hostile.relays.push(args.at(-1).socket);
  return attach(...args);
});

/** Opens a new connection to a node with this node's certificate. The client validates nothing. */
function connect(node) {
  const { ca, key, cert } = hostile.tls;
  const credentials = grpc.credentials.createSsl(ca, key, cert, { checkServerIdentity: () => undefined });
  return new grpc.Client(hostile.deps.agent.peers.route(node).endpoint, credentials, {
    'grpc.ssl_target_name_override': `krg-node-${node}`,
    'grpc.use_local_subchannel_pool': 1,
    'grpc.enable_http_proxy': 0,
  });
}

/** Calls a Peer method with one request. Resolves to the first reply, or to the gRPC error. */
function call(node, method, request, timeoutMs = 20_000) {
  const { path, requestSerialize, responseDeserialize } = load('proto').packageDefinition['krg.Peer'][method];
  const client = connect(node);
  return new Promise((resolve) => {
    client
      .makeServerStreamRequest(path, allowRaw(requestSerialize), responseDeserialize, request, {
        deadline: Date.now() + timeoutMs,
      })
      .on('data', (reply) => resolve({ reply }))
      .on('error', ({ code, details }) => resolve({ error: { code, details } }))
      .on('end', () => setImmediate(resolve, {}));
  }).finally(() => client.close());
}

async function evaluate(code) {
  const scope = { hostile, load, patch, connect, call, require };
  const AsyncFunction = evaluate.constructor;
  try {
    const value = await new AsyncFunction(...Object.keys(scope), code)(...Object.values(scope));
    return JSON.stringify({ value });
  } catch (error) {
    return JSON.stringify({ error: String(error?.stack ?? error) });
  }
}

rmSync(process.env.HOSTILE_SOCKET, { force: true });
createServer({ allowHalfOpen: true }, (socket) => {
  const chunks = [];
  socket.on('error', () => socket.destroy()).on('data', (chunk) => chunks.push(chunk));
  socket.on('end', async () => socket.end(await evaluate(Buffer.concat(chunks).toString())));
}).listen(process.env.HOSTILE_SOCKET);

process.on('uncaughtException', (error) => console.error('hostile agent:', error));
load('agent/platform/linux/process-title').setProcessTitle('krgd', ['--hostile']);
load('agent/krgd').start();
