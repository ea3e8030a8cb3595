// Creates the cluster's X.509 certificates. All keys are ECDSA P-256. The cluster has one certificate
// authority (CA), and each node has one certificate that serves for both the client and the server side of
// mutual TLS. member-names.ts parses the node ID out of a certificate.
// Must be imported before the X.509 library, whose dependency injection needs this polyfill.
import 'reflect-metadata';
import { createPublicKey, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import * as x509 from '@peculiar/x509';
import type { ClusterSize } from '../../../proto/pid';
import { hasP256Key, isP256Key } from './key-check';
import { commonNameOf, clusterSizeLabel, type MemberKind } from './member-names';

/** A certificate and its private key, both PEM; the key is PKCS#8 and must be stored with mode 0600. */
export interface KeyedCertificate {
  readonly certPem: string;
  readonly keyPem: string;
}

/** The subject of a node certificate. `address` is the node's IP address or host name at the time of issue. */
export interface NodeIdentity {
  readonly nodeId: number;
  readonly nodeName: string;
  readonly address: string;
  /**
   * If the port is set, the certificate contains the node's complete endpoint and serves as the node's entry
   * in the cluster's roster (see member-certificate.ts).
   */
  readonly port?: number;
  readonly kind?: MemberKind;
  /** See `NamedMember.tenure`. */
  readonly tenure?: number;
}

const DAY_MS = 86_400_000;
/**
 * Certificates are backdated by this much, so that a new certificate is valid on a node whose clock is
 * behind.
 */
const CLOCK_SKEW_MS = 3_600_000;
/** Ten years, because replacing the CA certificate requires updating all nodes simultaneously. */
const AUTHORITY_VALIDITY_DAYS = 3653;
/** Limits the usefulness of a leaked key to one year. */
const NODE_VALIDITY_DAYS = 365;

/**
 * The X.509 library must see no other text from a peer: its pattern for PEM headers takes exponential time, and
 * its ASN.1 parser takes quadratic time. krg's requests have about 300 characters.
 */
const SIGNING_REQUEST_PEM =
  /^-----BEGIN CERTIFICATE REQUEST-----\n[A-Za-z0-9+/=\n]{1,2048}-----END CERTIFICATE REQUEST-----\n?$/;

const KEY_ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256' } as const;
const SIGNATURE = { name: 'ECDSA', hash: 'SHA-256' } as const;

/**
 * Creates the self-signed CA of a new cluster, valid for ten years from `now`. The certificate records
 * `size`, the maximum number of nodes, unless `size` is the default of 63.
 */
export async function createAuthority(
  name: string,
  now: Date,
  size: ClusterSize = 63,
): Promise<KeyedCertificate> {
  const keys = await generateKeys();
  const certificate = await x509.X509CertificateGenerator.createSelfSigned(
    {
      name: [{ CN: [name] }, ...(size === 63 ? [] : [{ OU: [clusterSizeLabel(size)] }])],
      ...validityPeriod(now, AUTHORITY_VALIDITY_DAYS),
      keys,
      signingAlgorithm: SIGNATURE,
      extensions: [
        new x509.BasicConstraintsExtension(true, 0, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
        await x509.SubjectKeyIdentifierExtension.create(keys.publicKey, false, webcrypto),
      ],
    },
    webcrypto,
  );
  return toPem(certificate, keys.privateKey);
}

/** Generates a key and issues a node certificate for the key, valid for a year from `now`. */
export async function issueNodeCertificate(
  authority: KeyedCertificate,
  identity: NodeIdentity,
  now: Date,
): Promise<KeyedCertificate> {
  const keys = await generateKeys();
  return toPem(await certify(authority, identity, keys.publicKey, now), keys.privateKey);
}

/**
 * Creates a certificate signing request, and returns the request and its private key as PEM. The key never
 * leaves the requesting node.
 *
 * @param keyPem an existing private key to use instead of generating a key
 */
export async function createSigningRequest(
  keyPem?: string,
): Promise<{ readonly requestPem: string; readonly keyPem: string }> {
  const keys = keyPem === undefined ? await generateKeys() : await importKeyPair(keyPem);
  const request = await x509.Pkcs10CertificateRequestGenerator.create(
    { keys, signingAlgorithm: SIGNATURE },
    webcrypto,
  );
  return {
    requestPem: request.toString('pem'),
    keyPem:
      keyPem ??
      x509.PemConverter.encode(await webcrypto.subtle.exportKey('pkcs8', keys.privateKey), 'PRIVATE KEY'),
  };
}

/** Issues a PEM node certificate for the public key of a signing request, valid for a year from `now`. */
export async function certifyNode(
  authority: KeyedCertificate,
  identity: NodeIdentity,
  key: webcrypto.CryptoKey,
  now: Date,
): Promise<string> {
  return `${(await certify(authority, identity, key, now)).toString('pem')}\n`;
}

/**
 * Extracts the public key of a certificate signing request, both as a `CryptoKey` and as SPKI bytes.
 *
 * @returns undefined if the request is malformed or is not signed by the matching private key
 */
export async function parseSigningRequest(
  requestPem: string,
): Promise<{ readonly key: webcrypto.CryptoKey; readonly spki: Buffer } | undefined> {
  if (!SIGNING_REQUEST_PEM.test(requestPem) || !hasP256Key(requestPem, 'CERTIFICATE REQUEST'))
    return undefined;
  try {
    const request = new x509.Pkcs10CertificateRequest(requestPem);
    // The library lets an element overrun its parent, and so can find another key than `hasP256Key` did.
    const spki = Buffer.from(request.publicKey.rawData);
    if (!isP256Key(spki) || !(await request.verify(webcrypto))) return undefined;
    return { key: await webcrypto.subtle.importKey('spki', spki, KEY_ALGORITHM, true, ['verify']), spki };
  } catch {
    return undefined; // unauthenticated peers can send arbitrary input
  }
}

async function certify(
  authority: KeyedCertificate,
  identity: NodeIdentity,
  publicKey: webcrypto.CryptoKey,
  now: Date,
): Promise<x509.X509Certificate> {
  const issuer = new x509.X509Certificate(authority.certPem);
  return x509.X509CertificateGenerator.create(
    {
      subject: [
        { CN: [commonNameOf({ id: identity.nodeId, tenure: identity.tenure ?? 0, ...identity.kind })] },
      ],
      issuer: issuer.subjectName,
      ...validityPeriod(now, NODE_VALIDITY_DAYS),
      publicKey,
      signingKey: await importKey(authority.keyPem),
      signingAlgorithm: SIGNATURE,
      extensions: [
        new x509.BasicConstraintsExtension(false, undefined, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
        new x509.ExtendedKeyUsageExtension([
          x509.ExtendedKeyUsage.serverAuth,
          x509.ExtendedKeyUsage.clientAuth,
        ]),
        new x509.SubjectAlternativeNameExtension(alternativeNames(identity)),
        await x509.SubjectKeyIdentifierExtension.create(publicKey, false, webcrypto),
        await x509.AuthorityKeyIdentifierExtension.create(issuer, false, webcrypto),
      ],
    },
    webcrypto,
  );
}

function alternativeNames(identity: NodeIdentity): x509.JsonGeneralNames {
  const address = { type: isIP(identity.address) === 0 ? 'dns' : 'ip', value: identity.address } as const;
  const names =
    address.value === identity.nodeName
      ? [address]
      : [address, { type: 'dns', value: identity.nodeName } as const];
  if (identity.port === undefined) return names;
  return [
    ...names,
    { type: 'url', value: `krg://${identity.nodeName}@${identity.address}:${identity.port}` },
  ];
}

function validityPeriod(now: Date, days: number): { notBefore: Date; notAfter: Date } {
  return {
    notBefore: new Date(now.getTime() - CLOCK_SKEW_MS),
    notAfter: new Date(now.getTime() + days * DAY_MS),
  };
}

async function generateKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(KEY_ALGORITHM, true, ['sign', 'verify']);
}

async function importKeyPair(keyPem: string): Promise<webcrypto.CryptoKeyPair> {
  const privateKey = await webcrypto.subtle.importKey(
    'pkcs8',
    x509.PemConverter.decodeFirst(keyPem),
    KEY_ALGORITHM,
    true,
    ['sign'],
  );
  const spki = createPublicKey(keyPem).export({ type: 'spki', format: 'der' });
  return {
    privateKey,
    publicKey: await webcrypto.subtle.importKey('spki', spki, KEY_ALGORITHM, true, ['verify']),
  };
}

async function importKey(keyPem: string): Promise<webcrypto.CryptoKey> {
  return webcrypto.subtle.importKey('pkcs8', x509.PemConverter.decodeFirst(keyPem), KEY_ALGORITHM, false, [
    'sign',
  ]);
}

async function toPem(
  certificate: x509.X509Certificate,
  privateKey: webcrypto.CryptoKey,
): Promise<KeyedCertificate> {
  const key = await webcrypto.subtle.exportKey('pkcs8', privateKey);
  return {
    certPem: `${certificate.toString('pem')}\n`,
    keyPem: `${x509.PemConverter.encode(key, 'PRIVATE KEY')}\n`,
  };
}
