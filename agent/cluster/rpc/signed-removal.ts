// The authority's word that a node does not belong to the cluster any more. There is no taking back: a
// machine that comes again gets another id, so that the word needs no date and can be told by anybody.
import { createPrivateKey, sign, verify, type X509Certificate } from 'node:crypto';
import { isNodeId } from '../../../proto/pid';
import { fingerprintOf } from './member-certificate';

/** A node that was removed, and what proves it. */
export interface SignedRemoval {
  readonly node: number;
  readonly signature: Buffer;
}

/** Says that a node does not belong to the cluster of this authority; `keyPem` is the authority's own. */
export function signRemoval(node: number, authority: X509Certificate, keyPem: string): SignedRemoval {
  return { node, signature: sign('sha256', removalStatement(node, authority), createPrivateKey(keyPem)) };
}

export function verifyRemoval({ node, signature }: SignedRemoval, authority: X509Certificate): boolean {
  if (!isNodeId(node) || signature.length > 128) return false;
  return verify('sha256', removalStatement(node, authority), authority.publicKey, signature);
}

// The fingerprint makes the word of one cluster worthless in another one whose authority was given the same
// key.
function removalStatement(node: number, authority: X509Certificate): Buffer {
  return Buffer.concat([Buffer.from('krg removal\0'), fingerprintOf(authority), Buffer.from(`\0${node}`)]);
}
