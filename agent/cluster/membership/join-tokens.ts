// The tokens that are good, on the node with the cluster's authority. They survive a loss of power: what was
// handed out is good until it expires or is revoked.
import { kindOf, type MemberKind, type Owner } from '../rpc/member-names';
import { RecordStore } from '../../platform/daemon/record-store';
import { deriveTokenKey, newToken, formatToken } from './token-format';
import type { TokenStatus } from '../../../proto';
import { ok, refuse, type Result } from '../../../proto/errors';

/** What is kept of a token: not the token. */
export interface TokenRecord extends MemberKind {
  readonly number: number;
  readonly id: string;
  readonly key: string;
  readonly expiresMs: number;
  readonly once: boolean;
  readonly used: number;
  /** Always stored, even if false: a record without it is invalid. */
  readonly isUntrusted: boolean;
  /**
   * Of one that is for one machine: by which key, SHA-256 in hex. That machine may ask again, should the
   * answer have been lost.
   */
  readonly keyFingerprint?: string;
}

/** Each takes one of the cluster's few ids for good, so root decides when a user has more agents than this. */
export const MAX_AGENTS_PER_TOKEN = 4;
const MAX_TOKENS = 256; // that nobody revokes or lets expire are no use to anybody
const HOUR_MS = 3_600_000;
const MAX_HOURS = 24 * 365;

export class JoinTokens {
  private readonly recordStore: RecordStore<TokenRecord>;
  private tokens: TokenRecord[];

  constructor(
    directory: string,
    private readonly authority: Buffer,
  ) {
    this.recordStore = new RecordStore(directory, 'power');
    this.tokens = this.recordStore.readAll();
    // Fail closed: older versions stored this flag as `isHost`, and such a token must not admit a trusted node.
    for (const token of this.tokens) if (typeof token.isUntrusted !== 'boolean') this.remove(token);
  }

  /**
   * A new token, as the text that is typed on the machine that joins: for machines, for agents without root
   * of one user (`owner`), or for machines that are to be hosts.
   */
  create(hours: number, once: boolean, nowMs: number, owner?: Owner, isUntrusted = false): Result<string> {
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
      once,
      used: 0,
      ...(owner === undefined ? {} : { owner }),
      isUntrusted,
    });
    return ok(formatToken(token));
  }

  /** Those that are good. */
  list(nowMs: number): TokenStatus[] {
    this.expire(nowMs);
    return this.tokens.map(({ id, expiresMs, once, used: useCount, owner, isUntrusted }) => ({
      id,
      expiresMs,
      once,
      useCount,
      uid: owner?.uid ?? 0,
      untrusted: isUntrusted,
    }));
  }

  /** What checks the proofs of a token that is good. */
  keyOf(id: string, nowMs: number): Buffer | undefined {
    const found = this.find(id, nowMs);
    return found === undefined ? undefined : Buffer.from(found.key, 'hex');
  }

  /** What those become whom it takes in. */
  kindOf(id: string, nowMs: number): MemberKind {
    return kindOf(this.find(id, nowMs) ?? {});
  }

  /**
   * A machine joins with it, for the first time. False when the token is for one, and another one has, or has
   * taken in as many agents of its user as it may. Returns when that would survive a loss of power.
   */
  use(id: string, keyFingerprint: string, nowMs: number): boolean {
    const token = this.find(id, nowMs);
    if (token === undefined || (token.once && token.used > 0 && token.keyFingerprint !== keyFingerprint))
      return false;
    if (token.owner !== undefined && token.used >= MAX_AGENTS_PER_TOKEN) return false;
    this.store({
      ...token,
      used: token.once ? 1 : token.used + 1,
      ...(token.once ? { keyFingerprint } : {}),
    });
    return true;
  }

  /** Whether somebody may still join with one. */
  hasValidToken(nowMs: number): boolean {
    this.expire(nowMs);
    return this.tokens.length > 0;
  }

  revoke(id: string, nowMs: number): Result<undefined> {
    const token = this.find(id, nowMs);
    if (token === undefined) return refuse('token-not-found', { id: JSON.stringify(id.slice(0, 40)) });
    this.remove(token);
    return ok(undefined);
  }

  private find(id: string, nowMs: number): TokenRecord | undefined {
    this.expire(nowMs);
    return this.tokens.find((token) => token.id === id);
  }

  private expire(nowMs: number): void {
    for (const token of this.tokens) if (token.expiresMs <= nowMs) this.remove(token);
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
