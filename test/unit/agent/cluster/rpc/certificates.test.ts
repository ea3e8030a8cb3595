// Tests the cluster's X.509 certificates: their names, their validity periods, and their use for mutual TLS.
import { X509Certificate } from 'node:crypto';
import { connect, createServer, type TLSSocket } from 'node:tls';
import type { AddressInfo } from 'node:net';
import {
  createAuthority,
  issueNodeCertificate,
  type KeyedCertificate,
} from '../../../../../agent/cluster/rpc/certificates';
import { fullNodeIdOf } from '../../../../../agent/cluster/rpc/member-names';

const now = new Date();
const DAY_MS = 86_400_000;
let authority: KeyedCertificate;
let node: KeyedCertificate;

beforeAll(async () => {
  authority = await createAuthority('a cluster', now);
  node = await issueNodeCertificate(authority, { nodeId: 3, nodeName: 'n3', address: '127.0.0.1' }, now);
});

test('a node certificate names the node, its address and its authority', () => {
  const certificate = new X509Certificate(node.certPem);
  expect(certificate.subject).toBe('CN=krg-node-3');
  expect(certificate.subjectAltName).toBe('IP Address:127.0.0.1, DNS:n3');
  expect(certificate.checkIssued(new X509Certificate(authority.certPem))).toBe(true);
  expect(certificate.ca).toBe(false);
});

test('adds an address that is a host name as a second DNS name', async () => {
  const issued = await issueNodeCertificate(
    authority,
    { nodeId: 4, nodeName: 'n4', address: 'four.example' },
    now,
  );
  expect(new X509Certificate(issued.certPem).subjectAltName).toBe('DNS:four.example, DNS:n4');
});

test('issues the CA certificate for ten years and a node certificate for one, both backdated by an hour', () => {
  const validityDays = ({ certPem }: KeyedCertificate): number[] => {
    const { validFrom, validTo } = new X509Certificate(certPem);
    return [Date.parse(validFrom) - now.getTime(), Date.parse(validTo) - now.getTime()].map(
      (ms) => Math.round((ms / DAY_MS) * 24) / 24,
    );
  };
  expect(validityDays(authority)).toEqual([-1 / 24, 3653]);
  expect(validityDays(node)).toEqual([-1 / 24, 365]);
});

test.each([
  ['krg-node-3', 3],
  ['krg-node-63', 63],
  ['krg-node-256', undefined],
  ['krg-node-0', undefined],
  ['krg-node-03', undefined],
  ['xkrg-node-3', undefined],
  ['', undefined],
  [undefined, undefined],
])('the common name %j yields the node ID %j', (name, id) => {
  expect(fullNodeIdOf(name)).toBe(id);
});

// Performs a mutual TLS handshake with a server that trusts `ca`. Returns the common name in the client's
// certificate as the server sees it, or 'refused'.
async function handshake(ca: KeyedCertificate, client: KeyedCertificate): Promise<string> {
  const server = createServer({
    ca: ca.certPem,
    cert: node.certPem,
    key: node.keyPem,
    requestCert: true,
    rejectUnauthorized: true,
  });
  const peerName = new Promise<string>((resolve) => {
    server.on('secureConnection', (socket: TLSSocket) => {
      resolve(String(socket.getPeerCertificate().subject.CN));
    });
    server.on('tlsClientError', () => {
      resolve('refused');
    });
  });
  await new Promise<void>((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  const { port } = server.address() as AddressInfo;
  const socket = connect({
    port,
    host: '127.0.0.1',
    ca: authority.certPem,
    cert: client.certPem,
    key: client.keyPem,
  });
  socket.on('error', () => undefined); // the server side reports the outcome
  const name = await peerName;
  socket.destroy();
  server.close();
  return name;
}

test('accepts a node of the same cluster and refuses a node of another cluster', async () => {
  expect(await handshake(authority, node)).toBe('krg-node-3');
  const otherAuthority = await createAuthority('another cluster', now);
  const foreignCertificate = await issueNodeCertificate(
    otherAuthority,
    { nodeId: 3, nodeName: 'n3', address: '127.0.0.1' },
    now,
  );
  expect(await handshake(authority, foreignCertificate)).toBe('refused');
});
