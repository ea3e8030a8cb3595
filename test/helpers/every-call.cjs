// Asks an agent everything there is to ask, with the certificate of the node where this runs, and prints which calls
// were refused as JSON: `node every-call.cjs ADDRESS PID`. Each message says as much as it has fields for.
'use strict';

const { readFileSync } = require('node:fs');
const http2 = require('node:http2');
const { packageDefinition } = require('../../dist/proto');

const [, , address, pid] = process.argv;
const [PERMISSION_DENIED, REPLY_TIMEOUT_MS] = [7, 2000];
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
    setTimeout(() => end(false), REPLY_TIMEOUT_MS).unref(); // a stream that goes on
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
  for (const service of ['Peer', 'TaskHost'])
    await Promise.all(
      Object.entries(packageDefinition[`krg.${service}`]).map(async ([name, { requestSerialize }]) => {
        if (await isRefused(`/krg.${service}/${name}`, requestSerialize(request))) refused.push(name);
      }),
    );
  process.stdout.write(JSON.stringify(refused.sort()));
  process.exit(0);
})();
