// The text format of join tokens, and the HMAC proof with which a joining machine shows knowledge of a token.
// A token holds an ID, a secret, and the fingerprint of the cluster's certificate authority (CA). The
// functions are pure, except for random token generation.
import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto';

export interface Token {
  /** The public identifier, used to list and revoke the token. */
  readonly id: string;
  readonly secret: Buffer;
  /** The SHA-256 fingerprint of the CA certificate. */
  readonly authority: Buffer;
}

/** The certificate signing request, name and endpoint that a joining machine submits. */
export interface JoinClaim {
  readonly requestPem: string;
  readonly name: string;
  readonly address: string;
  readonly port: number;
}

const TOKEN = /^krg1\.([A-Za-z0-9]{8})\.([A-Za-z0-9_-]{22})\.([A-Za-z0-9_-]{43})$/;
const ID_LETTERS = 'ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnpqrstuvwxyz23456789'; // no look-alike characters
const ID_LENGTH = 8;
const SECRET_BYTES = 16;

/** Generates a random token for the cluster with the given CA fingerprint. */
export function newToken(authority: Buffer): Token {
  const id = [...randomBytes(ID_LENGTH)].map((byte) => ID_LETTERS[byte % ID_LETTERS.length]).join('');
  return { id, secret: randomBytes(SECRET_BYTES), authority };
}

export function formatToken({ id, secret, authority }: Token): string {
  return `krg1.${id}.${secret.toString('base64url')}.${authority.toString('base64url')}`;
}

/** Returns undefined if the text is truncated or is not a token. */
export function parseToken(text: string): Token | undefined {
  const [, id, secret, authority] = TOKEN.exec(text.trim()) ?? [];
  if (id === undefined || secret === undefined || authority === undefined) return undefined;
  return { id, secret: Buffer.from(secret, 'base64url'), authority: Buffer.from(authority, 'base64url') };
}

/**
 * Derives the HMAC key that the CA stores in place of the secret. The key can verify proofs, but cannot
 * reconstruct the token.
 */
export function deriveTokenKey(secret: Buffer): Buffer {
  return createHash('sha256').update('krg token\0').update(secret).digest();
}

/**
 * Computes the HMAC that proves knowledge of a token. The HMAC covers the server's certificate fingerprint
 * and the whole claim. A cluster member that impersonates the CA node therefore can neither recover the
 * token nor reuse the proof for its own key.
 */
export function computeProof(
  key: Buffer,
  serverFingerprint: Buffer,
  { requestPem, name, address, port }: JoinClaim,
): Buffer {
  return createHmac('sha256', key)
    .update(JSON.stringify([serverFingerprint.toString('hex'), requestPem, name, address, port]))
    .digest();
}

/** Verifies a proof from `computeProof` in constant time. */
export function verifyProof(
  proof: Buffer,
  key: Buffer,
  serverFingerprint: Buffer,
  claim: JoinClaim,
): boolean {
  const expected = computeProof(key, serverFingerprint, claim);
  return proof.length === expected.length && timingSafeEqual(proof, expected);
}
