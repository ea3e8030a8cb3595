// Parses a node certificate as an entry of the roster, the cluster's list of members. The certificate states
// the node's ID, name and port, under the signature of the cluster's certificate authority (CA). The address in
// the certificate applies until the node announces another address, and plays no part in authentication.
import { createHash, X509Certificate } from 'node:crypto';
import { hasP256Key } from './key-check';
import { commonNameIn, memberOf } from './member-names';
import type { ClusterNode } from './member-names';

/** A node whose certificate the CA has signed. */
export interface Member extends ClusterNode {
  readonly certPem: string;
  /** See `keyIdOf`. */
  readonly keyId: string;
  /**
   * The start of validity, as Unix time in milliseconds. Of two certificates for one node, the later
   * certificate wins.
   */
  readonly validFromMs: number;
  /** The expiry, as Unix time in milliseconds. */
  readonly expiresMs: number;
}

/**
 * Valid node names consist of host name characters and contain a letter, so that a name cannot be mistaken
 * for a node ID.
 */
const NAME_PATTERN = /^(?=.*[A-Za-z])[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$/;
const ADDRESS_PATTERN = /^[A-Za-z0-9][A-Za-z0-9.-]{0,252}$/; // a host name or IPv4 address
const ROSTER_URI_PATTERN = /(?:^|, )URI:krg:\/\/([A-Za-z0-9_.-]+)@([A-Za-z0-9.-]+):(\d{1,5})(?:,|$)/;
const MAX_PEM_LENGTH = 2560; // krg's certificates have about 1000 characters

/** The words that commands accept in place of a node. `--deny none` would not deny a node named `none`. */
const KEYWORDS = new Set(['all', 'balance', 'best', 'home', 'none']);

/** Returns whether the name is valid for a joining node. An existing certificate may still name a keyword. */
export function isMemberName(name: string): boolean {
  return NAME_PATTERN.test(name) && !KEYWORDS.has(name);
}

/** Returns whether the address has the form of a host name or an IPv4 address. */
export function isMemberAddress(address: string): boolean {
  return ADDRESS_PATTERN.test(address);
}

/**
 * Verifies and parses a node certificate. Returns undefined if the CA did not issue the certificate, or if
 * the certificate lacks a member name or the `krg://NAME@ADDRESS:PORT` URI of a roster entry.
 */
export function parseMemberCertificate(certPem: string, authority: X509Certificate): Member | undefined {
  const certificate = tryParseCertificate(certPem);
  if (certificate === undefined || !isIssuedBy(authority, certificate)) return undefined;
  const named = memberOf(commonNameIn(certificate.subject));
  const entry = parseRosterUri(certificate.subjectAltName ?? '');
  if (named === undefined || entry === undefined) return undefined;
  return {
    ...named,
    ...entry,
    certPem: certificate.toString(),
    keyId: keyIdOf(certificate),
    validFromMs: Date.parse(certificate.validFrom),
    expiresMs: Date.parse(certificate.validTo),
  };
}

/**
 * Returns whether `authority` has issued `certificate`. Call this function before anything else examines a peer's
 * certificate. `checkIssued` processes the extensions, which takes quadratic time for crafted CRL distribution
 * points, so the signature comes first.
 */
export function isIssuedBy(authority: X509Certificate, certificate: X509Certificate): boolean {
  return certificate.verify(authority.publicKey) && certificate.checkIssued(authority);
}

function parseRosterUri(names: string): Pick<ClusterNode, 'name' | 'address' | 'port'> | undefined {
  const [, name = '', address = '', digits] = ROSTER_URI_PATTERN.exec(names) ?? [];
  const port = Number(digits);
  return NAME_PATTERN.test(name) && isMemberAddress(address) && port >= 1 && port <= 65_535
    ? { name, address, port }
    : undefined;
}

/** Returns the SHA-256 fingerprint of the certificate's DER encoding. */
export function fingerprintOf(certificate: X509Certificate | string): Buffer {
  const parsed = typeof certificate === 'string' ? new X509Certificate(certificate) : certificate;
  return createHash('sha256').update(parsed.raw).digest();
}

/**
 * Identifies a member certificate by its common name and the hash of its public key. The fingerprint is
 * unsuitable: anyone can turn the ECDSA signature (r, s) into (r, n - s), which gives an equally valid
 * certificate with another fingerprint.
 */
export function keyIdOf({ subject, publicKey }: X509Certificate): string {
  const spki = publicKey.export({ type: 'spki', format: 'der' });
  return `${commonNameIn(subject)} ${createHash('sha256').update(spki).digest('hex')}`;
}

/**
 * Returns the part of a certificate that the CA signs (TBSCertificate of RFC 5280), without parsing the certificate.
 * Unlike the PEM text, that part identifies a certificate; see `keyIdOf`. The result for other input is arbitrary.
 */
export function signedPartOf(certPem: string): string {
  const der = Buffer.from(certPem.slice(0, MAX_PEM_LENGTH).split('-----', 3)[2] ?? '', 'base64');
  // The certificate and its signed part are each a SEQUENCE: a tag, and a length in three bytes.
  return der.length < 8 ? '' : der.toString('latin1', 4, 8 + der.readUInt16BE(6));
}

function tryParseCertificate(pem: string): X509Certificate | undefined {
  try {
    return pem.length <= MAX_PEM_LENGTH && hasP256Key(pem, 'CERTIFICATE')
      ? new X509Certificate(pem)
      : undefined;
  } catch {
    return undefined; // peers can send arbitrary input
  }
}
