// A node's certificate read as its entry in the cluster's roster: who it is and where it is dialled, vouched
// for by the authority.
import { createHash, X509Certificate } from 'node:crypto';
import { commonNameIn, memberOf } from './member-names';
import type { ClusterNode } from './member-names';

/** A node that the authority has vouched for. */
export interface Member extends ClusterNode {
  readonly certPem: string;
  /** Unix time from which it holds, in ms: of two certificates of a node the later one counts. */
  readonly validFromMs: number;
  /** Unix time at which it expires, in ms. */
  readonly expiresMs: number;
}

/**
 * Names that a node may have that joins: what host names are made of, and not only digits, which would be an
 * id.
 */
const NAME_PATTERN = /^(?=.*[A-Za-z])[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$/;
const ADDRESS_PATTERN = /^[A-Za-z0-9][A-Za-z0-9.-]{0,252}$/; // a host name or IPv4
const ROSTER_URI_PATTERN = /(?:^|, )URI:krg:\/\/([A-Za-z0-9_.-]+)@([A-Za-z0-9.-]+):(\d{1,5})(?:,|$)/;
const MAX_PEM_LENGTH = 8192; // ours have about 1000 characters

/** Whether a node that joins may be called so. */
export function isMemberName(name: string): boolean {
  return NAME_PATTERN.test(name);
}

/** Whether peers can dial this: a host name or an IPv4 address. */
export function isMemberAddress(address: string): boolean {
  return ADDRESS_PATTERN.test(address);
}

/**
 * What a certificate says of its node; undefined when the authority has not issued it, or it is not a
 * roster's.
 */
export function parseMemberCertificate(certPem: string, authority: X509Certificate): Member | undefined {
  const certificate = tryParseCertificate(certPem);
  if (
    certificate === undefined ||
    !certificate.checkIssued(authority) ||
    !certificate.verify(authority.publicKey)
  )
    return undefined;
  const named = memberOf(commonNameIn(certificate.subject));
  const entry = parseRosterUri(certificate.subjectAltName ?? '');
  if (named === undefined || entry === undefined) return undefined;
  return {
    ...named,
    ...entry,
    certPem: certificate.toString(),
    validFromMs: Date.parse(certificate.validFrom),
    expiresMs: Date.parse(certificate.validTo),
  };
}

function parseRosterUri(names: string): Pick<ClusterNode, 'name' | 'address' | 'port'> | undefined {
  const [, name = '', address = '', digits] = ROSTER_URI_PATTERN.exec(names) ?? [];
  const port = Number(digits);
  return isMemberName(name) && isMemberAddress(address) && port >= 1 && port <= 65_535
    ? { name, address, port }
    : undefined;
}

/** SHA-256 of a certificate, by which it is known where it cannot be shown whole. */
export function fingerprintOf(certificate: X509Certificate | string): Buffer {
  const parsed = typeof certificate === 'string' ? new X509Certificate(certificate) : certificate;
  return createHash('sha256').update(parsed.raw).digest();
}

function tryParseCertificate(pem: string): X509Certificate | undefined {
  try {
    return pem.length > MAX_PEM_LENGTH ? undefined : new X509Certificate(pem);
  } catch {
    return undefined; // what peers tell may be anything
  }
}
