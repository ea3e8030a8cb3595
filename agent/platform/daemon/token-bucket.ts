// The token bucket behind the agent's rate limits. A cost is often known only after the work, so a bucket can be
// overdrawn. All times are monotonic milliseconds.

export interface BucketLimits {
  /** The tokens of a full bucket. A larger value permits a longer burst after an idle period. */
  readonly capacity: number;
  /** The long-term rate. */
  readonly refillPerMs: number;
}

/** A bucket that starts full. */
export class TokenBucket {
  private fullAtMs = -Infinity;

  constructor(private readonly limits: BucketLimits) {}

  /** Returns the available tokens, which are negative while the bucket is overdrawn. */
  balance(nowMs: number): number {
    return this.limits.capacity - Math.max(0, this.fullAtMs - nowMs) * this.limits.refillPerMs;
  }

  /** Removes tokens, even if the bucket has too few. */
  take(tokens: number, nowMs: number): void {
    this.fullAtMs = Math.max(this.fullAtMs, nowMs) + tokens / this.limits.refillPerMs;
  }

  /** Returns the time until the bucket is no longer overdrawn. */
  delayMs(nowMs: number): number {
    return Math.max(0, -this.balance(nowMs) / this.limits.refillPerMs);
  }

  isFull(nowMs: number): boolean {
    return this.fullAtMs <= nowMs;
  }
}

/** One bucket for each key, such as a user. */
export class KeyedTokenBuckets<Key> {
  /** A missing bucket is full. */
  private readonly buckets = new Map<Key, TokenBucket>();

  constructor(private readonly limits: BucketLimits) {}

  /** The number of buckets that may not be full. */
  get size(): number {
    return this.buckets.size;
  }

  balance(key: Key, nowMs: number): number {
    return this.buckets.get(key)?.balance(nowMs) ?? this.limits.capacity;
  }

  take(key: Key, tokens: number, nowMs: number): void {
    const bucket = this.buckets.get(key) ?? new TokenBucket(this.limits);
    bucket.take(tokens, nowMs);
    this.buckets.set(key, bucket);
  }

  /** Returns the keys whose buckets have no tokens left. */
  emptyKeys(nowMs: number): Key[] {
    this.forgetFull(nowMs);
    return [...this.buckets.keys()].filter((key) => this.balance(key, nowMs) <= 0);
  }

  /** Frees the memory of the full buckets. */
  forgetFull(nowMs: number): void {
    for (const [key, bucket] of this.buckets) if (bucket.isFull(nowMs)) this.buckets.delete(key);
  }
}
