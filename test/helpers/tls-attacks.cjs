// Usage: tls-attacks.cjs ATTACK [ARGUMENT...], with a certificate and its key on standard input. Runs one attack on
// the agent's TLS server in this process, and prints the result. For test/security/tls-floods.test.ts.
'use strict';

const { execFileSync } = require('node:child_process');
const { once } = require('node:events');
const { readFileSync } = require('node:fs');
const http2 = require('node:http2');
const net = require('node:net');
const path = require('node:path');
const { Duplex } = require('node:stream');
const { setTimeout: pause } = require('node:timers/promises');
const tls = require('node:tls');
const grpc = require('@grpc/grpc-js');
const { createGatedClient } = require('../../dist/agent/cluster/rpc/gate');
const { FrameFilter } = require('../../dist/agent/cluster/rpc/frame-filter');
const { createTlsServer } = require('../../dist/agent/cluster/rpc/handshake-limiter');
const { installNodeWorkarounds } = require('../../dist/agent/cluster/rpc/node-workarounds');
const { loadCertificateFilter } = require('../../dist/agent/platform/native/certificate-filter');

const CONNECTIONS = 30;
const HANDSHAKE_RECORD = 22;
const RECORD_HEADER_BYTES = 5;
const SETTINGS = '000000040000000000';
const GOAWAY = '0000080700000000000000000000000000';
const WINDOW_UPDATE = Buffer.from('00000408000000000000000001', 'hex');

loadCertificateFilter(path.join(__dirname, '../../native/build'));
installNodeWorkarounds();
const pem = readFileSync(0);
const server = createTlsServer({ cert: pem, key: pem });
const address = () => ({ host: '127.0.0.1', port: server.address().port, rejectUnauthorized: false });

function report(result) {
  process.stdout.write(`${result}\n`, () => process.exit());
}

/** Returns a function to call once per connection. After the last call, reports the most calls in one turn. */
function countPerTurn() {
  let [total, inTurn, most] = [0, 0, 0];
  return () => {
    setImmediate(() => (inTurn = 0));
    most = Math.max(most, ++inTurn);
    if (++total === CONNECTIONS) report(most);
  };
}

/** Resolves with the record of a ClientHello that is about `extraBytes` longer than usual. */
function captureHello(extraBytes) {
  const ALPNProtocols = Array.from({ length: extraBytes / 100 }, () => 'x'.repeat(99));
  return new Promise((resolve) =>
    tls.connect({ socket: new Duplex({ read() {}, write: resolve }), ALPNProtocols }),
  );
}

/** Makes the server present a certificate of its CA, and a look-alike of the CA's with the given extension. */
function presentChain(commonName, extension) {
  const script = `set -e
    printf 'subjectKeyIdentifier=none\\nauthorityKeyIdentifier=none\\n%s\\n' "$2" |
      openssl x509 -in <(echo "$0") -clrext -key <(echo "$0") -extfile /dev/stdin`;
  const issue =
    'openssl x509 -new -subj "/CN=$1" -force_pubkey <(openssl pkey -pubout <<<"$0") -CA <(echo "$0") -CAkey <(echo "$0") -set_serial 2';
  const run = (text) => execFileSync('bash', ['-c', text, String(pem), commonName, extension]);
  const cert = Buffer.concat([run(issue), run(script)]);
  server.setSecureContext({ key: pem, cert });
  return cert;
}

async function connectVerified() {
  const socket = tls.connect({ ...address(), ca: pem, rejectUnauthorized: true, checkServerIdentity() {} });
  await once(socket, 'secureConnect');
  return socket;
}

/** Answers each connection with `frames`, and reports the error of one gRPC call. */
async function callScriptedServer(frames) {
  const options = { cert: pem, key: pem, ALPNProtocols: ['h2'] };
  const scripted = tls.createServer(options, (socket) => socket.on('error', () => {}).write(frames, 'hex'));
  await once(scripted.listen(0, '127.0.0.1'), 'listening');
  const credentials = grpc.credentials.createSsl(null, null, null, { rejectUnauthorized: false });
  const client = createGatedClient('Peer', 'node', `127.0.0.1:${scripted.address().port}`, credentials, {
    'grpc.ssl_target_name_override': 'node',
  });
  client.locate({}, ({ details }) => report(`failed: ${details}`));
}

const ATTACKS = {
  earlyGoaway: () => callScriptedServer(SETTINGS + GOAWAY),

  async falseIssuer() {
    presentChain('node', `extendedKeyUsage=1.2${'.1'.repeat(600)}`);
    report((await connectVerified()).getPeerCertificate().subject.CN);
  },

  // Reports how many sessions survive, of which each was destroyed during the write of its SETTINGS frame.
  async unacknowledgedSettings() {
    const createConnection = () => new Duplex({ read() {}, write() {} });
    const open = () => new WeakRef(http2.connect('http://node', { createConnection }));
    const sessions = Array.from({ length: CONNECTIONS }, open);
    await pause(10);
    for (const session of sessions) session.deref()?.destroy();
    for (let round = 0; round < 5; round++) await pause(10).then(() => globalThis.gc());
    report(sessions.filter((session) => session.deref()).length);
  },

  keyExchange(ecdhCurve) {
    tls.connect({ ...address(), ecdhCurve }, () => report('accepted')).on('error', () => report('rejected'));
  },

  async longHello(extraBytes, recordBytes) {
    const hello = await captureHello(Number(extraBytes));
    const records = [];
    for (let at = RECORD_HEADER_BYTES; at < hello.length; at += Number(recordBytes)) {
      const part = hello.subarray(at, at + Number(recordBytes));
      records.push(Buffer.of(HANDSHAKE_RECORD, 3, 3, part.length >> 8, part.length), part);
    }
    net
      .connect(address())
      .once('data', ([type]) => report(type === HANDSHAKE_RECORD ? 'accepted' : 'rejected'))
      .once('end', () => report('rejected'))
      .write(Buffer.concat(records));
  },

  // A proxy forwards the server's close_notify, but sends zeros instead of the end of the TCP stream.
  async floodAfterClose() {
    server.on('secureConnection', (socket) => socket.end());
    const proxy = net.createServer((client) => {
      const upstream = net.connect(address());
      client.on('error', () => {}).pipe(upstream);
      upstream.pipe(client, { end: false });
      upstream.on('end', () => client.write(Buffer.alloc(256 << 20), (error) => error || report('buffered')));
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    tls
      .connect({ ...address(), port: proxy.address().port, allowHalfOpen: true })
      .on('error', ({ message }) => report(message));
  },

  async handshakeBurst() {
    server.on('secureConnection', countPerTurn());
    const sockets = [];
    while (sockets.length < CONNECTIONS) {
      sockets.push(net.connect(address()));
      await Promise.all([once(sockets.at(-1), 'connect'), once(server, 'connection')]);
    }
    for (const socket of sockets) tls.connect({ socket, rejectUnauthorized: false });
  },

  // The consumer of each frame takes longer than a time slice, as a parser does with a flood.
  async costlyData() {
    const [count, clients] = [countPerTurn(), []];
    while (clients.length < CONNECTIONS) {
      clients.push(tls.connect(address()));
      const [socket] = await once(server, 'secureConnection');
      new FrameFilter(socket, 'server', { sharesReadSlice: true }).on('data', () => {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 25);
        count();
      });
    }
    for (const client of clients) client.write(WINDOW_UPDATE);
  },
};

server.listen(0, '127.0.0.1', () => ATTACKS[process.argv[2]](...process.argv.slice(3)));
