// Tests that a peer cannot occupy the agent's main thread with TLS messages and records that carry no request.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createAuthority } from '../../agent/cluster/rpc/certificates';
import { withLab } from '../helpers/lab';
import { scratchDirectory } from '../helpers/scratch';

// The command `k` of s_client sends a KeyUpdate. The input stays open, so only the agent can end the client.
const KEY_UPDATE = `mkfifo /run/input; exec 3<>/run/input; echo k >&3
  openssl s_client -connect "$(hostname -I | cut -d' ' -f1):7701" -alpn h2 <&3 2>&1`;

// OpenSSL has no message for the alert 255.
const FLOOD_AFTER_ALERT = `import socket, ssl, sys
output = ssl.MemoryBIO()
try: ssl._create_unverified_context().wrap_bio(ssl.MemoryBIO(), output).do_handshake()
except ssl.SSLWantReadError: pass
link = socket.create_connection((sys.argv[1], 7700))
link.sendall(output.read())
assert link.recv(65536)
link.sendall(bytes([21, 3, 3, 0, 2, 1, 255]))
try:
    for _ in range(256): link.sendall(bytes(1 << 20))
except ConnectionError: print('closed')`;

test(
  'an agent closes a connection that updates its keys, or that keeps sending after an alert',
  () =>
    withLab({ nodes: 1, bare: true }, async (lab) => {
      await lab.output('n1', ['sh', '-c', 'krgadm init && krgadm token create']);
      const { stdout } = await lab.exec('n1', ['bash', '-c', KEY_UPDATE]);
      expect(stdout).toContain('KEYUPDATE');
      expect(stdout).toContain('alert illegal parameter');
      const flood = ['sh', '-c', 'python3 -c "$0" $(hostname -I)', FLOOD_AFTER_ALERT];
      expect(await lab.output('n1', flood)).toContain('closed');
    }),
  120_000,
);

const TICKET_SERVER = `import socket, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(sys.argv[1])
context.num_tickets = int(sys.argv[2])
server = socket.create_server(('127.0.0.1', 0))
print(server.getsockname()[1], flush=True)
link = context.wrap_socket(server.accept()[0], server_side=True)
link.sendall(b'accepted')
link.recv(1)`;

const TICKET_CLIENT = `const [, root, ...args] = process.argv;
require(root + '/dist/agent/platform/native/certificate-filter').loadCertificateFilter(root + '/native/build');
const server = require('child_process').spawn('python3', ['-c', ...args]);
const report = (result) => (console.log(result), server.kill(), process.exit());
server.stdout.once('data', (port) => require('tls')
  .connect({ host: '127.0.0.1', port: Number(port), rejectUnauthorized: false })
  .on('data', (bytes) => report(String(bytes)))
  .on('error', ({ code }) => report(/LENGTH_MISMATCH/.test(code) ? 'rejected' : code)));`;

test.each([
  [2, 'accepted'],
  [100, 'rejected'],
])('a server that sends %d session tickets is %s', async (tickets, expected) => {
  const { certPem, keyPem } = await createAuthority('server', new Date());
  const scratch = scratchDirectory();
  const file = join(scratch.path, 'server.pem');
  writeFileSync(file, certPem + keyPem);
  const args = ['-e', TICKET_CLIENT, join(__dirname, '../..'), TICKET_SERVER, file, String(tickets)];
  try {
    expect(execFileSync(process.execPath, args, { encoding: 'utf8' }).trim()).toBe(expected);
  } finally {
    scratch.remove();
  }
});

// The machine's openssl.cnf may restrict the groups, and so hide OpenSSL's defaults.
async function attack(...args: string[]): Promise<string> {
  const { certPem, keyPem } = await createAuthority('server', new Date());
  const env = { ...process.env, OPENSSL_CONF: '/dev/null' };
  const options = { input: certPem + keyPem, env, encoding: 'utf8', timeout: 60_000 } as const;
  return execFileSync(
    process.execPath,
    ['--expose-gc', join(__dirname, '../helpers/tls-attacks.cjs'), ...args],
    options,
  ).trim();
}

test.each([
  ['X25519', 'accepted'],
  ['ffdhe8192', 'rejected'],
  ['P-521', 'rejected'],
])('a key exchange with %s is %s', async (group, expected) => {
  expect(await attack('keyExchange', group)).toBe(expected);
});

test.each([
  [1000, 512, 'accepted'],
  [5000, 512, 'rejected'],
  [1000, 1, 'rejected'],
])(
  'a ClientHello with %d extra bytes, in records of %d bytes, is %s',
  async (extra, recordBytes, expected) => {
    expect(await attack('longHello', String(extra), String(recordBytes))).toBe(expected);
  },
);

test('completes a burst of handshakes, but only four in one turn of the event loop', async () => {
  expect(Number(await attack('handshakeBurst'))).toBeLessThanOrEqual(4);
});

test('delivers all data of costly connections, but reads few in one turn', async () => {
  expect(Number(await attack('costlyData'))).toBeLessThanOrEqual(2);
});

test('a half-open client closes its connection if the server keeps sending after close_notify', async () => {
  expect(await attack('floodAfterClose')).toBe('data after the end of TLS');
});

test("a client survives a crafted certificate beside the server's own", async () => {
  expect(await attack('falseIssuer')).toBe('node');
});

test('frees closed HTTP/2 sessions whose settings the peer has not acknowledged', async () => {
  expect(Number(await attack('unacknowledgedSettings'))).toBeLessThan(5); // of 30
});

test('a call fails, and is not retried forever, if the server stops during the handshake', async () => {
  expect(await attack('earlyGoaway')).toMatch(/^failed: /);
});
