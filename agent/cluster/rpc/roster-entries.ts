// Signs and verifies the entries of the roster (roster.ts) other than certificates: removals, address
// announcements, and the record of where the cluster's certificate authority (CA) runs. Any node may relay an
// entry. Every signature covers the CA's fingerprint or the node's name and key, so an entry is invalid in
// another cluster.
import { createPrivateKey, sign, verify, X509Certificate } from 'node:crypto';
import type { AddressAnnouncement__Output, AuthorityRecord__Output, Removal__Output } from '../../../proto';
import { isNodeId } from '../../../proto/pid';
import { fingerprintOf, isMemberAddress, keyIdOf } from './member-certificate';

/** The CA's statement that the holder of a node ID, and every earlier holder, is no longer a member. */
export type SignedRemoval = Readonly<Removal__Output>;
/** A node's own statement of its current address. Valid only together with the signing certificate. */
export type SignedAddress = Readonly<AddressAnnouncement__Output>;
/** The CA's statement of which node runs the CA. */
export type SignedAuthority = Readonly<AuthorityRecord__Output>;

type Unsigned<Entry> = Omit<Entry, 'signature'>;

const MAX_SIGNATURE_BYTES = 128; // an ECDSA P-256 signature has at most 72 bytes

/** Signs the removal of a node. `keyPem` is the CA's private key. */
export function signRemoval(
  removal: Unsigned<SignedRemoval>,
  authority: X509Certificate,
  keyPem: string,
): SignedRemoval {
  return { ...removal, signature: signStatement(removalStatement(removal, authority), keyPem) };
}

/** Returns whether the CA signed this removal. Safe to call with any input. */
export function verifyRemoval(removal: SignedRemoval, authority: X509Certificate): boolean {
  return isSigned(removalStatement(removal, authority), removal, authority);
}

/** Signs a node's address with the private key of the node's certificate. */
export function signAddress(
  announcement: Unsigned<SignedAddress>,
  certificate: X509Certificate,
  keyPem: string,
): SignedAddress {
  return { ...announcement, signature: signStatement(addressStatement(announcement, certificate), keyPem) };
}

/** Returns whether the holder of the certificate signed this address. Safe to call with any input. */
export function verifyAddress(announcement: SignedAddress, certPem: string): boolean {
  const certificate = new X509Certificate(certPem);
  return (
    isMemberAddress(announcement.address) &&
    isSigned(addressStatement(announcement, certificate), announcement, certificate)
  );
}

/** Signs the record of the CA's location. `keyPem` is the CA's private key. */
export function signAuthority(
  record: Unsigned<SignedAuthority>,
  authority: X509Certificate,
  keyPem: string,
): SignedAuthority {
  return { ...record, signature: signStatement(authorityStatement(record, authority), keyPem) };
}

/** Returns whether the CA signed this record. Safe to call with any input. */
export function verifyAuthority(record: SignedAuthority, authority: X509Certificate): boolean {
  return isSigned(authorityStatement(record, authority), record, authority);
}

function removalStatement(
  { node, tenure, removedMs }: Unsigned<SignedRemoval>,
  authority: X509Certificate,
): Buffer {
  // Versions that never reused IDs signed only the ID. Their removals stay valid for the first holder.
  const fields = tenure + removedMs === 0 ? [node] : [node, tenure, removedMs];
  return statement('removal', fingerprintOf(authority), fields);
}

function addressStatement(
  { node, sequence, address }: Unsigned<SignedAddress>,
  certificate: X509Certificate,
): Buffer {
  return statement('address', Buffer.from(keyIdOf(certificate)), [node, sequence, address]);
}

function authorityStatement(
  { node, tenure, term, backedUpMs }: Unsigned<SignedAuthority>,
  authority: X509Certificate,
): Buffer {
  return statement('authority', fingerprintOf(authority), [node, tenure, term, backedUpMs]);
}

function statement(kind: string, signer: Buffer, fields: readonly (number | string)[]): Buffer {
  return Buffer.concat([Buffer.from(`krg ${kind}\0`), signer, Buffer.from(`\0${fields.join('\0')}`)]);
}

function signStatement(text: Buffer, keyPem: string): Buffer {
  return sign('sha256', text, createPrivateKey(keyPem));
}

function isSigned(
  text: Buffer,
  { node, signature }: Pick<SignedRemoval, 'node' | 'signature'>,
  signer: X509Certificate,
): boolean {
  return (
    isNodeId(node) &&
    signature.length <= MAX_SIGNATURE_BYTES &&
    verify('sha256', text, signer.publicKey, signature)
  );
}
