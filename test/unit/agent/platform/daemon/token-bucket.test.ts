// Tests the token bucket behind the agent's rate limits.
import { KeyedTokenBuckets, TokenBucket } from '../../../../../agent/platform/daemon/token-bucket';

const LIMITS = { capacity: 100, refillPerMs: 0.5 };

test('refills at the rate, and never beyond the capacity', () => {
  const bucket = new TokenBucket(LIMITS);
  bucket.take(60, 1000);
  expect([1000, 1020, 9000].map((nowMs) => bucket.balance(nowMs))).toEqual([40, 50, 100]);
  expect([1119, 1120].map((nowMs) => bucket.isFull(nowMs))).toEqual([false, true]);
});

test('does not let an idle period pay for an overdraft', () => {
  const bucket = new TokenBucket(LIMITS);
  bucket.take(1, 0);
  bucket.take(150, 60_000);
  expect([60_000, 60_100].map((nowMs) => bucket.delayMs(nowMs))).toEqual([100, 0]);
});

test('keeps the buckets of different keys apart', () => {
  const buckets = new KeyedTokenBuckets<string>(LIMITS);
  buckets.take('anna', 150, 0);
  buckets.take('bob', 10, 0);
  expect(['anna', 'bob', 'carol'].map((key) => buckets.balance(key, 0))).toEqual([-50, 90, 100]);
  expect([0, 101].map((nowMs) => buckets.emptyKeys(nowMs))).toEqual([['anna'], []]);
  expect(buckets.balance('anna', 200)).toBe(50);
});
