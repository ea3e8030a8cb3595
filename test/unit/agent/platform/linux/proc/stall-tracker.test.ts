// Tests the limits on the main thread's waits for processes that are inside execve(2).
import { MAX_WAIT_MS, StallTracker } from '../../../../../../agent/platform/linux/proc/stall-tracker';

const [ATTACKER, VICTIM] = [1000, 1001];

test("limits one user's waits to a small share of the time, and leaves other users' waits alone", () => {
  const tracker = new StallTracker(() => false);
  let [nowMs, waitedMs] = [0, 0];
  for (let key = 1; nowMs < 600_000; key++) {
    const waitMs = tracker.allowedWaitMs(String(key), ATTACKER, nowMs);
    [nowMs, waitedMs] = [nowMs + waitMs, waitedMs + waitMs];
    tracker.charge(ATTACKER, waitMs, nowMs);
    nowMs += 10;
  }
  expect(waitedMs / nowMs).toBeLessThan(0.06);
  expect(tracker.allowedWaitMs('0', VICTIM, nowMs)).toBe(MAX_WAIT_MS);
  expect(tracker.allowedWaitMs('0', ATTACKER, nowMs + 60_000)).toBe(MAX_WAIT_MS);
});

test('waits only once for a stall, and remembers the stall for as long as a read is blocked', () => {
  let isBlocked = true;
  const tracker = new StallTracker(() => isBlocked);
  tracker.markStalled('7', { uid: ATTACKER, atMs: 0 });
  expect(tracker.allowedWaitMs('7', ATTACKER, 60_000)).toBe(0);
  expect([ATTACKER, VICTIM].map((uid) => tracker.findRecent(uid, 60_000))).toEqual(['7', undefined]);
  isBlocked = false;
  expect(tracker.findRecent(ATTACKER, 120_000)).toBeUndefined();
  expect(tracker.allowedWaitMs('7', ATTACKER, 120_000)).toBe(MAX_WAIT_MS);
});

test('remembers a stall that has ended for longer than a preflight may take', () => {
  const tracker = new StallTracker(() => false);
  tracker.markStalled('7', { uid: ATTACKER, atMs: 0 });
  expect(tracker.findRecent(ATTACKER, 12_000)).toBe('7');
});
