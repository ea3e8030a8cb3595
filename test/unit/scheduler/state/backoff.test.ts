// Tests the scheduler's exponential backoff after a refused migration. A key is a PID or a node ID.
import {
  afterRefusal,
  afterSuccess,
  isBackingOff,
  pruneBackoffs,
  backoffMs,
  type Backoffs,
} from '../../../../scheduler/state/backoff';
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';

const none: Backoffs = new Map();

test('doubles the backoff from 5 s to a maximum of 160 s', () => {
  expect([1, 2, 3, 4, 5, 6, 7, 100, 1e9].map((failures) => backoffMs(failures, 5_000, 160_000))).toEqual([
    5_000, 10_000, 20_000, 40_000, 80_000, 160_000, 160_000, 160_000, 160_000,
  ]);
});

test('backs off from a refused key for exactly the backoff time', () => {
  const once = afterRefusal(none, 7, 2, 1_000, DEFAULT_POLICY);
  expect([1_000, 5_999, 6_000].map((now) => isBackingOff(once, 7, now))).toEqual([true, true, false]);
  expect(isBackingOff(once, 8, 1_000)).toBe(false);
  const twice = afterRefusal(once, 7, 3, 6_000, DEFAULT_POLICY);
  expect(twice.get(7)).toEqual({ failures: 2, untilMs: 16_000, refusedBy: 3 });
});

test('resets the backoff on success and prunes keys that no longer exist', () => {
  const refused = afterRefusal(afterRefusal(none, 7, 2, 0, DEFAULT_POLICY), 8, 2, 0, DEFAULT_POLICY);
  expect([...afterSuccess(refused, 7).keys()]).toEqual([8]);
  expect(afterSuccess(refused, 9)).toBe(refused);
  expect([...pruneBackoffs(refused, (key) => key === 7).keys()]).toEqual([7]);
});
