// The statement, signed by the cluster's certificate authority (CA), that a node has been removed. A removal
// is permanent, and a machine that rejoins gets a new node ID. The statement therefore needs no timestamp,
// and any node may relay the statement.
import { createPrivateKey, sign, verify, type X509Certificate } from 'node:crypto';
import { isNodeId } from '../../../proto/pid';
import { fingerprintOf } from './member-certificate';

/** The ID of a removed node, with the CA's signature. */
export interface SignedRemoval {
  readonly node: number;
  readonly signature: Buffer;
}

/** Signs the removal of a node. `keyPem` is the CA's private key. */
export function signRemoval(node: number, authority: X509Certificate, keyPem: string): SignedRemoval {
  return { node, signature: sign('sha256', removalStatement(node, authority), createPrivateKey(keyPem)) };
}

/** Returns whether the CA signed this removal. Safe to call with untrusted input. */
export function verifyRemoval({ node, signature }: SignedRemoval, authority: X509Certificate): boolean {
  if (!isNodeId(node) || signature.length > 128) return false;
  return verify('sha256', removalStatement(node, authority), authority.publicKey, signature);
}

// Includes the CA's fingerprint, so that a removal is invalid in another cluster whose CA has the same key.
function removalStatement(node: number, authority: X509Certificate): Buffer {
  return Buffer.concat([Buffer.from('krg removal\0'), fingerprintOf(authority), Buffer.from(`\0${node}`)]);
}
