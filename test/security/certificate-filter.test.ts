// Tests that the agent rejects a TLS handshake before OpenSSL decodes expensive certificates. The peer presents a
// valid certificate and pads its chain, so the handshake succeeds unless the filter rejects the padding.
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createAuthority, issueNodeCertificate } from '../../agent/cluster/rpc/certificates';
import { parseMemberCertificate } from '../../agent/cluster/rpc/member-certificate';
import { startLab } from '../helpers/lab';
import { startRootlessCluster } from '../helpers/rootless-cluster';

const selfSigned = (encoding: string, curve = 'P-256'): string =>
  execFileSync(
    'openssl',
    [
      ...['req', '-x509', '-newkey', 'ec', '-noenc', '-keyout', '/dev/null', '-subj', '/CN=padding'],
      ...['-pkeyopt', `ec_paramgen_curve:${curve}`, '-pkeyopt', `ec_param_enc:${encoding}`],
    ],
    { encoding: 'utf8', stdio: 'pipe' },
  );

const PADDINGS = [
  ['nothing', (): string => '', 'accepted'],
  ['a key with explicit curve parameters', (): string => selfSigned('explicit'), 'rejected'],
  ['a key on a slow curve', (): string => selfSigned('named_curve', 'P-521'), 'rejected'],
  ['many certificates', (): string => selfSigned('named_curve').repeat(8), 'rejected'],
] as const;

// Connects to itself. Only the end named in the input pads its chain.
const HANDSHAKE = `const { ca, cert, key, padding, sender, root } = JSON.parse(require('fs').readFileSync(0));
require(root + '/dist/agent/platform/native/certificate-filter').loadCertificateFilter(root + '/native/build');
const tls = require('tls');
const files = (end) => ({ ca, key, cert: cert + '\\n' + (end === sender ? padding : '') });
const report = (result) => (console.log(result), process.exit());
const server = tls.createServer({ ...files('server'), requestCert: true }, (socket) => socket.end('accepted'));
server.listen(0, '127.0.0.1', () => tls
  .connect({ ...files('client'), host: '127.0.0.1', port: server.address().port, checkServerIdentity() {} })
  .on('data', (bytes) => report(String(bytes)))
  .on('error', ({ code }) => report(/DECODE_ERROR|LENGTH_MISMATCH|BAD_LENGTH|INVALID_CONTEXT|BAD_CERTIFICATE|CERT_REJECTED/.test(code) ? 'rejected' : code)));`;

describe.each(['client', 'server'])('a %s with the longest valid names', (sender) => {
  test.each(PADDINGS)('pads its chain with %s', async (_name, padding, expected) => {
    const authority = await createAuthority('c'.repeat(100), new Date());
    const kind = { owner: { uid: 2 ** 32 - 2, gid: 2 ** 32 - 2, userName: 'u'.repeat(95), groupName: '' } };
    const identity = { nodeId: 1000, nodeName: 'n'.repeat(63), address: 'a'.repeat(253), port: 65535, kind };
    const { certPem: cert, keyPem: key } = await issueNodeCertificate(authority, identity, new Date());
    expect(cert.length).toBeLessThan(2560); // the limit in a roster
    const input = JSON.stringify({
      ca: authority.certPem,
      cert,
      key,
      padding: padding(),
      sender,
      root: join(__dirname, '../..'),
    });
    expect(execFileSync(process.execPath, ['-e', HANDSHAKE], { input, encoding: 'utf8' }).trim()).toBe(
      expected,
    );
  });
});

// Prints the first reply of the agent: its HTTP/2 settings, or a TLS alert.
const CLIENT = `const [cert, key] = ['cert', 'key'].map((name) => require('fs').readFileSync('/etc/krg/tls/' + name + '.pem'));
const report = (result) => (console.log(result), process.exit());
require('tls')
  .connect({ host: '127.0.0.1', port: 7700, key, cert: cert + '\\n' + process.env.PADDING, rejectUnauthorized: false, ALPNProtocols: ['h2'] })
  .on('data', () => report('accepted'))
  .on('error', ({ code }) => report(/DECODE_ERROR|ILLEGAL_PARAMETER|BAD_CERTIFICATE/.test(code) ? 'rejected' : code));`;

test('the agent filters the certificates on its cluster port', async () => {
  const lab = await startLab({ nodes: 1, bare: true });
  try {
    await lab.output('n1', ['krgadm', 'init']);
    for (const [, padding, expected] of PADDINGS)
      expect(await lab.output('n1', ['env', `PADDING=${padding()}`, 'node', '-e', CLIENT])).toBe(expected);
  } finally {
    await lab.stop();
  }
}, 120_000);

test('a rootless agent loads the filter', async () => {
  const cluster = await startRootlessCluster(1, undefined, 'caller');
  try {
    const maps = readFileSync(`/proc/${cluster.nodes[0]?.agentPid}/maps`, 'utf8');
    expect(maps).toContain('krg-certificate-filter.node');
  } finally {
    await cluster.stop();
  }
}, 120_000);

test("processes no extensions of a roster's certificate without a valid signature", () => {
  const checkIssued = jest.spyOn(X509Certificate.prototype, 'checkIssued');
  const authority = selfSigned('named_curve');
  parseMemberCertificate(selfSigned('named_curve'), new X509Certificate(authority));
  expect(checkIssued).not.toHaveBeenCalled();
  parseMemberCertificate(authority, new X509Certificate(authority));
  expect(checkIssued).toHaveBeenCalled();
});
