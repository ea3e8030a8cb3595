// Tests the policy for periodic checkpoints: the interval, the backoff, the choice of the next job, and the
// length of incremental chains.
import * as fc from 'fast-check';
import {
  meanTimeBetweenFailuresMs,
  checkpointIntervalMs,
} from '../../../../../agent/checkpoint/policy/checkpoint-interval';
import { mayExtendChain } from '../../../../../agent/checkpoint/policy/incremental-chain';
import {
  pickNextJob,
  scheduleAfter,
  type CheckpointSchedule,
} from '../../../../../agent/checkpoint/policy/checkpoint-schedule';

const MINUTE = 60_000;
const DAY = 24 * 60 * MINUTE;

test("derives the interval from the checkpoint cost and the mean time between failures (Young's formula)", () => {
  expect(meanTimeBetweenFailuresMs({ upMs: 0, failures: 0 })).toBe(30 * DAY);
  expect(meanTimeBetweenFailuresMs({ upMs: 30 * DAY, failures: 2 })).toBe(20 * DAY);
  expect(checkpointIntervalMs(200, { upMs: 0, failures: 0 }) / MINUTE).toBeCloseTo(16.97, 2);
});

test.each([
  ['a short freeze', 1, 0, 5],
  ['a checkpoint that takes all CPUs for 1.5 s', 1500, 0, 30],
  ['a node that fails very often', 1500, 1000, 5],
])('clamps the interval to between 5 and 30 minutes for %s', (_what, costMs, failures, minutes) => {
  expect(checkpointIntervalMs(costMs, { upMs: 0, failures })).toBe(minutes * MINUTE);
});

test('backs off exponentially after failures, and returns to the interval after a success', () => {
  let plan = { dueMs: 0, failures: 0 };
  const delays = [1, 2, 3, 4, 20].map(
    () => (plan = scheduleAfter(plan, 'failed', 0, 10 * MINUTE)).dueMs / MINUTE,
  );
  expect(delays).toEqual([1, 2, 4, 8, 16]);
  expect(scheduleAfter({ failures: 50 }, 'failed', 0, 10 * MINUTE).dueMs).toBe(6 * 60 * MINUTE);
  expect(scheduleAfter(plan, 'busy', 0, 10 * MINUTE)).toEqual({ dueMs: 10_000, failures: 5 });
  expect(scheduleAfter(plan, 'saved', 7, 10 * MINUTE)).toEqual({ dueMs: 7 + 10 * MINUTE, failures: 0 });
});

const jobOf = (uid: number, dueMs: number): { record: { uid: number }; plan: CheckpointSchedule } => ({
  record: { uid },
  plan: { dueMs, failures: 0 },
});

test('picks the most overdue job, and no job that is not yet due', async () => {
  const times = fc.array(fc.integer({ min: 0, max: 100 }));
  await fc.assert(
    fc.property(times, fc.nat(100), (dueTimes, now) => {
      const jobs = dueTimes.map((dueMs) => jobOf(1, dueMs));
      const next = pickNextJob(jobs, now, new Map())?.plan.dueMs;
      const due = dueTimes.filter((dueMs) => dueMs <= now);
      expect(next).toBe(due.length === 0 ? undefined : Math.min(...due));
    }),
  );
});

test("does not delay a user behind the 1000 jobs of another user, or behind that user's running checkpoint", () => {
  const many = Array.from({ length: 1000 }, (_, index) => jobOf(1, index));
  const last = jobOf(2, 5000);
  expect(pickNextJob([...many, last], 6000, new Map([[1, 5999]]))).toBe(last);
  expect(
    pickNextJob(
      [...many, last],
      6000,
      new Map([
        [1, Infinity],
        [2, 5999],
      ]),
    ),
  ).toBe(last);
  expect(pickNextJob(many, 6000, new Map([[1, Infinity]]))).toBeUndefined();
});

test.each([
  ['one full checkpoint', [100], true],
  ['a full checkpoint and small increments', [100, 20, 20], true],
  ['increments that exceed half the full size', [100, 20, 40], false],
  ['eight layers', [100, 1, 1, 1, 1, 1, 1, 1], false],
])('decides whether to extend a chain of %s', (_what, parts, expected) => {
  expect(mayExtendChain(parts)).toBe(expected);
});
