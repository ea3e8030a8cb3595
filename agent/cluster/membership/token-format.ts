// Tokens for joining a cluster, as people carry them from one machine to another: which one, its secret, and
// by what the cluster's authority is recognised. Pure but for chance.
import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto';

export interface Token {
  /** By which it is listed and revoked; no secret. */
  readonly id: string;
  readonly secret: Buffer;
  /** SHA-256 of the authority's certificate. */
  readonly authority: Buffer;
}

/** What a machine says of itself when it joins. */
export interface JoinClaim {
  readonly requestPem: string;
  readonly name: string;
  readonly address: string;
  readonly port: number;
}

const TOKEN = /^krg1\.([A-Za-z0-9]{8})\.([A-Za-z0-9_-]{22})\.([A-Za-z0-9_-]{43})$/;
const ID_LETTERS = 'ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnpqrstuvwxyz23456789'; // none that look alike
const ID_LENGTH = 8;
const SECRET_BYTES = 16;

/** A new token for the cluster with this authority. */
export function newToken(authority: Buffer): Token {
  const id = [...randomBytes(ID_LENGTH)].map((byte) => ID_LETTERS[byte % ID_LETTERS.length]).join('');
  return { id, secret: randomBytes(SECRET_BYTES), authority };
}

export function formatToken({ id, secret, authority }: Token): string {
  return `krg1.${id}.${secret.toString('base64url')}.${authority.toString('base64url')}`;
}

/** Undefined when the text is no token: it was cut, or is something else. */
export function parseToken(text: string): Token | undefined {
  const [, id, secret, authority] = TOKEN.exec(text.trim()) ?? [];
  if (id === undefined || secret === undefined || authority === undefined) return undefined;
  return { id, secret: Buffer.from(secret, 'base64url'), authority: Buffer.from(authority, 'base64url') };
}

/** What the authority keeps of the secret: enough to check a proof, and not to write the token down again. */
export function deriveTokenKey(secret: Buffer): Buffer {
  return createHash('sha256').update('krg token\0').update(secret).digest();
}

/**
 * Shows that its author knows the token, to the one server with this certificate (its fingerprint): a node of
 * the cluster that passes itself off as the authority's can neither read the token from it nor use it for a
 * key of its own.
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

export function verifyProof(
  proof: Buffer,
  key: Buffer,
  serverFingerprint: Buffer,
  claim: JoinClaim,
): boolean {
  const expected = computeProof(key, serverFingerprint, claim);
  return proof.length === expected.length && timingSafeEqual(proof, expected);
}
