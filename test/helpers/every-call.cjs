// Authorization probe for security tests. Usage: node every-call.cjs ADDRESS PID [ALLOWED_RPC...]
//
// Calls every node-to-node RPC on the agent at ADDRESS, using the certificate of the node on which this
// script runs. Prints the names of the RPCs that failed with PERMISSION_DENIED, as JSON. All requests are
// built from one object; each message type takes the fields that it defines.
//
// An accepted call stays open, so only a timeout can tell that the call was not refused. The script waits for
// the status of each RPC that is not listed as allowed, and starts that timeout only afterward.
'use strict';

const { readFileSync } = require('node:fs');
const http2 = require('node:http2');
const { setTimeout: delay } = require('node:timers/promises');
const { packageDefinition } = require('../../dist/proto');

const [, , address, pid, ...allowed] = process.argv;
const [PERMISSION_DENIED, REPLY_TIMEOUT_MS, REFUSAL_TIMEOUT_MS] = [7, 2000, 20_000];
const read = (name) => readFileSync(`/etc/krg/tls/${name}.pem`);
const tree = { pid: Number(pid), generation: 1 };
const request = {
  ...tree,
  tree,
  description: { tree },
  actor: { uid: 0, gid: 0, pid: 0 },
  action: 'poweroff',
};

const session = http2.connect(`https://${address}:7700`, {
  ...{ ca: read('ca'), cert: read('cert'), key: read('key'), servername: 'krg-node-1' },
  checkServerIdentity: () => undefined,
});

function isRefused(path, bytes) {
  return new Promise((resolve) => {
    const stream = session.request({
      ...{ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers' },
    });
    const end = (refused) => {
      resolve(refused);
      stream.close();
    };
    const onHeaders = (headers) => {
      if (headers['grpc-status'] !== undefined) end(Number(headers['grpc-status']) === PERMISSION_DENIED);
    };
    stream
      .on('response', onHeaders)
      .on('trailers', onHeaders)
      .on('error', () => end(false))
      .resume();
    const header = Buffer.alloc(5);
    header.writeUInt32BE(bytes.length, 1);
    stream.write(Buffer.concat([header, bytes]));
  });
}

(async () => {
  const refused = [];
  for (const service of ['Peer', 'TaskHost']) {
    const methods = Object.entries(packageDefinition[`krg.${service}`]);
    const calls = methods.map(async ([name, { path, requestSerialize }]) => {
      if (await isRefused(path, requestSerialize(request))) refused.push(name);
    });
    const forbidden = calls.filter((_, index) => !allowed.includes(methods[index][0]));
    await Promise.race([Promise.all(forbidden), delay(REFUSAL_TIMEOUT_MS)]);
    await Promise.race([Promise.all(calls), delay(REPLY_TIMEOUT_MS)]);
  }
  process.stdout.write(JSON.stringify(refused.sort()));
  process.exit(0);
})();
