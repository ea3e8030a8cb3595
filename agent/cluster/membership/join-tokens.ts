// The store of join tokens on the CA node, which holds the cluster's certificate authority. Records
// survive a power loss, and are kept until the token expires or is revoked, even if the token is used up.
import { kindOf, type MemberKind, type Owner } from '../rpc/member-names';
import { RecordStore } from '../../platform/daemon/record-store';
import { deriveTokenKey, newToken, formatToken } from './token-format';
import type { TokenStatus } from '../../../proto';
import { ok, refuse, type Result } from '../../../proto/errors';

/** The stored form of a token. `key` is a hash of the token's secret; the secret itself is not stored. */
export interface TokenRecord extends MemberKind {
  readonly number: number;
  readonly id: string;
  readonly key: string;
  readonly expiresMs: number;
  readonly maxUses: number;
  readonly used: number;
  /**
   * The SHA-256 (hex) of the public key that last used the token. The machine with that key may use a
   * single-use token again until `finishUse`, in case the admission was interrupted.
   */
  readonly keyFingerprint?: string | undefined;
}

const MAX_TOKENS = 256; // more unexpired tokens than this serve no purpose
const HOUR_MS = 3_600_000;
const MAX_HOURS = 24 * 365;

interface RetiredToken {
  readonly id: string;
  readonly key: Buffer;
  readonly reason: 'token-expired' | 'token-revoked';
}

export class JoinTokens {
  private readonly recordStore: RecordStore<TokenRecord>;
  private tokens: TokenRecord[];
  /** The latest expired and revoked tokens, so that their holders can be told the reason. Not stored. */
  private retired: readonly RetiredToken[] = [];

  constructor(
    directory: string,
    private readonly authority: Buffer,
  ) {
    this.recordStore = new RecordStore(directory, 'power');
    this.tokens = this.recordStore.readAll();
  }

  /**
   * Creates a token, and returns the text to enter on the joining machine. By default the token admits
   * full nodes.
   *
   * @param maxUses how many members the token admits, or 0 for one member
   * @param owner if set, the token admits only rootless agents of this user
   * @param isWorker whether machines join as workers
   */
  create(hours: number, maxUses: number, nowMs: number, owner?: Owner, isWorker = false): Result<string> {
    if (!(hours > 0 && hours <= MAX_HOURS))
      return refuse('token-lifetime-out-of-range', { hours, max: MAX_HOURS });
    this.expire(nowMs);
    if (this.tokens.length >= MAX_TOKENS) return refuse('too-many-tokens', { max: MAX_TOKENS });
    const token = newToken(this.authority);
    const number = 1 + Math.max(0, ...this.tokens.map((record) => record.number));
    this.store({
      number,
      id: token.id,
      key: deriveTokenKey(token.secret).toString('hex'),
      expiresMs: nowMs + hours * HOUR_MS,
      maxUses: maxUses || 1,
      used: 0,
      ...(owner === undefined ? {} : { owner }),
      isWorker,
    });
    return ok(formatToken(token));
  }

  /** Lists the unexpired tokens, including those that are used up. */
  list(nowMs: number): TokenStatus[] {
    this.expire(nowMs);
    return this.tokens.map(({ id, expiresMs, maxUses, used: useCount, owner, isWorker = false }) => ({
      id,
      expiresMs,
      maxUses,
      useCount,
      uid: owner?.uid ?? 0,
      worker: isWorker,
    }));
  }

  /** Returns the HMAC key that verifies proofs of the token, or undefined for an unknown or expired ID. */
  keyOf(id: string, nowMs: number): Buffer | undefined {
    const found = this.find(id, nowMs);
    return found === undefined ? undefined : Buffer.from(found.key, 'hex');
  }

  /** Returns the key of a token that has recently expired or been revoked, and which of the two happened. */
  findRetired(id: string): RetiredToken | undefined {
    return this.retired.find((token) => token.id === id);
  }

  /** Returns the kind of member that the token admits. */
  kindOf(id: string, nowMs: number): MemberKind {
    return kindOf(this.find(id, nowMs) ?? {});
  }

  /**
   * Durably records that a new member has joined with the token.
   *
   * @returns false if the token is unknown, expired or used up
   */
  use(id: string, keyFingerprint: string, nowMs: number): boolean {
    const token = this.find(id, nowMs);
    if (token === undefined) return false;
    if (token.maxUses === 1 && token.keyFingerprint === keyFingerprint) return true;
    if (token.used >= token.maxUses) return false;
    this.store({ ...token, used: token.used + 1, keyFingerprint });
    return true;
  }

  /** Records that the admission has succeeded, after which no key can use a single-use token again. */
  finishUse(id: string, nowMs: number): void {
    const token = this.find(id, nowMs);
    if (token?.maxUses === 1) this.store({ ...token, keyFingerprint: undefined });
  }

  /** Returns whether any unexpired token exists. */
  hasValidToken(nowMs: number): boolean {
    this.expire(nowMs);
    return this.tokens.length > 0;
  }

  revoke(id: string, nowMs: number): Result<undefined> {
    const token = this.find(id, nowMs);
    if (token === undefined) return refuse('token-not-found', { id: JSON.stringify(id.slice(0, 40)) });
    this.retire(token, 'token-revoked');
    return ok(undefined);
  }

  private find(id: string, nowMs: number): TokenRecord | undefined {
    this.expire(nowMs);
    return this.tokens.find((token) => token.id === id);
  }

  private expire(nowMs: number): void {
    for (const token of this.tokens) if (token.expiresMs <= nowMs) this.retire(token, 'token-expired');
  }

  private retire(token: TokenRecord, reason: RetiredToken['reason']): void {
    this.remove(token);
    const entry = { id: token.id, key: Buffer.from(token.key, 'hex'), reason };
    this.retired = [...this.retired, entry].slice(-MAX_TOKENS);
  }

  private store(token: TokenRecord): void {
    this.recordStore.write(token.number, token);
    this.tokens = [...this.tokens.filter(({ number }) => number !== token.number), token];
  }

  private remove({ number }: TokenRecord): void {
    this.recordStore.remove(number);
    this.tokens = this.tokens.filter((token) => token.number !== number);
  }
}
