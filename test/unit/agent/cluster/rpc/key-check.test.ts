// Tests that only P-256 keys from a peer reach the libraries that parse certificates and signing requests.
import { generateKeyPairSync, webcrypto, X509Certificate } from 'node:crypto';
import {
  createAuthority,
  createSigningRequest,
  issueNodeCertificate,
  parseSigningRequest,
} from '../../../../../agent/cluster/rpc/certificates';
import { hasP256Key } from '../../../../../agent/cluster/rpc/key-check';
import { parseMemberCertificate } from '../../../../../agent/cluster/rpc/member-certificate';

const P256_SPKI_BYTES = 91;

let authorityPem: string;
let certPem: string;

const toPem = (der: Buffer): string =>
  `-----BEGIN CERTIFICATE-----\n${der.toString('base64')}\n-----END CERTIFICATE-----\n`;

// Replaces the key, and adjusts the two-byte lengths of the certificate and of its signed part.
function withExplicitCurve(pem: string): string {
  const { raw, publicKey } = new X509Certificate(pem);
  const format = { type: 'spki', format: 'der' } as const;
  const key = generateKeyPairSync('ec', { namedCurve: 'P-256', paramEncoding: 'explicit' }).publicKey;
  const offset = raw.indexOf(publicKey.export(format));
  const der = Buffer.concat([
    raw.subarray(0, offset),
    key.export(format),
    raw.subarray(offset + P256_SPKI_BYTES),
  ]);
  for (const at of [2, 6]) der.writeUInt16BE(der.readUInt16BE(at) + der.length - raw.length, at);
  return toPem(der);
}

beforeAll(async () => {
  const authority = await createAuthority('test', new Date());
  const identity = { nodeId: 1, nodeName: 'n1', address: '10.0.0.1', port: 7700 };
  authorityPem = authority.certPem;
  ({ certPem } = await issueNodeCertificate(authority, identity, new Date()));
});

test("accepts krg's own certificates and signing requests", async () => {
  expect(hasP256Key(certPem, 'CERTIFICATE')).toBe(true);
  expect(hasP256Key((await createSigningRequest()).requestPem, 'CERTIFICATE REQUEST')).toBe(true);
});

test('a roster entry with explicit curve parameters is dropped without being parsed', () => {
  const hostile = withExplicitCurve(certPem);
  expect(new X509Certificate(hostile).subject).toBe(new X509Certificate(certPem).subject);
  const verify = jest.spyOn(X509Certificate.prototype, 'verify');
  expect(parseMemberCertificate(hostile, new X509Certificate(authorityPem))).toBeUndefined();
  expect(verify).not.toHaveBeenCalled();
  expect(parseMemberCertificate(certPem, new X509Certificate(authorityPem))).toBeDefined();
  expect(verify).toHaveBeenCalled();
});

test('rejects further PEM blocks, and input that ends before the key', () => {
  expect(hasP256Key(certPem + withExplicitCurve(certPem), 'CERTIFICATE')).toBe(false);
  const { raw } = new X509Certificate(certPem);
  for (let length = 0; length < 100; length++)
    expect(hasP256Key(toPem(raw.subarray(0, length)), 'CERTIFICATE')).toBe(false);
});

test('imports no key that a signing request hides behind a P-256 key', async () => {
  const sequence = (hex: string): string => `3082${(hex.length / 2).toString(16).padStart(4, '0')}${hex}`;
  const [decoy, hidden] = ['P-256', 'P-384'].map((namedCurve) =>
    generateKeyPairSync('ec', { namedCurve })
      .publicKey.export({ type: 'spki', format: 'der' })
      .toString('hex'),
  );
  const subject = '300931623060060101045b'; // its last element overruns the subject, and swallows the decoy
  const signature = '300506032b65700309003006020101020101';
  const der = Buffer.from(sequence(sequence(`020100${subject}${decoy}${hidden}a000`) + signature), 'hex');
  const pem = toPem(der).replaceAll('CERTIFICATE', 'CERTIFICATE REQUEST');
  expect(hasP256Key(pem, 'CERTIFICATE REQUEST')).toBe(true);
  const importKey = jest.spyOn(webcrypto.subtle, 'importKey');
  expect(await parseSigningRequest(pem)).toBeUndefined();
  expect(importKey).not.toHaveBeenCalled();
});
