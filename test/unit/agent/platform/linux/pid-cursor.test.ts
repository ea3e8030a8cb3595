// Tests how the agent keeps the PID cursor (the kernel's `ns_last_pid`) within the PID range of its node.
import * as fc from 'fast-check';
import {
  decideCursor,
  hasPerNamespacePidMax,
  largestFreeRange,
  wantedPidMax,
} from '../../../../../agent/platform/linux/pid-cursor';
import { localRange } from '../../../../../proto/pid';

const range = localRange(1);
const { low, high } = range;
const sampleAt = (cursor: number, atMs = 0): { cursor: number; atMs: number } => ({ cursor, atMs });

test.each([
  [300, low],
  [low - 1, low],
  [low, undefined],
  [low + 16_000, undefined],
  [low + 17_000, low],
  [high, low],
  [high + 1, low],
  [4_000_000, low],
])('resets a cursor at %d to %p', (cursor, set) => {
  expect(decideCursor(undefined, sampleAt(cursor), range).newCursor).toBe(set);
});

test('polls once per second when idle, and sooner when PIDs are allocated faster', () => {
  expect(decideCursor(sampleAt(low + 5), sampleAt(low + 5, 1000), range).waitMs).toBe(1000);
  expect(decideCursor(sampleAt(low), sampleAt(low + 1000, 1000), range).waitMs).toBe(1000);
  expect(decideCursor(sampleAt(low), sampleAt(low + 10_000, 1000), range).waitMs).toBeCloseTo(
    (high - low - 10_000) / 40,
    3,
  );
  expect(decideCursor(sampleAt(low), sampleAt(high + 70_000, 10), range)).toEqual({
    newCursor: low,
    waitMs: 5,
  });
});

test('stays within the range if the fork rate at most quadruples between polls', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.double({ min: 0.25, max: 3.9, noNaN: true }), { minLength: 1, maxLength: 60 }),
      fc.double({ min: 0.1, max: 16, noNaN: true }),
      (factors, initialRate) => {
        let previous = { cursor: low, atMs: 0 };
        let pidsPerMs = initialRate;
        let { waitMs } = decideCursor(undefined, previous, range);
        for (const factor of factors) {
          if (waitMs === 5) return; // no guarantee at the minimum poll interval
          const current = {
            cursor: Math.floor(previous.cursor + pidsPerMs * waitMs),
            atMs: previous.atMs + waitMs,
          };
          expect(current.cursor).toBeLessThanOrEqual(high);
          // PIDs are integers, so the observed rate is slightly below the true rate.
          const observedPidsPerMs = (current.cursor - previous.cursor) / waitMs;
          const decision = decideCursor(previous, current, range);
          previous = { cursor: decision.newCursor ?? current.cursor, atMs: current.atMs };
          waitMs = decision.waitMs;
          // Limit the rate to four times the observed rate, and to the rate that the idle poll interval can
          // tolerate.
          pidsPerMs = Math.min(
            observedPidsPerMs * factor,
            waitMs === 1000 ? (high - previous.cursor) / 1000 : Infinity,
          );
        }
      },
    ),
  );
});

test('uses the largest subrange without reserved PIDs, unless that subrange is too small', async () => {
  const smallRange = { low: 100, high: 199 };
  expect(largestFreeRange(smallRange, [])).toEqual(smallRange);
  expect(largestFreeRange(smallRange, [120, 7, 500])).toEqual({ low: 121, high: 199 });
  expect(largestFreeRange(smallRange, [180, 120, 181])).toEqual({ low: 121, high: 179 });
  expect(largestFreeRange(smallRange, [199, 100])).toEqual({ low: 101, high: 198 });
  expect(
    largestFreeRange(
      smallRange,
      Array.from({ length: 100 }, (_, index) => 100 + index),
    ),
  ).toEqual(smallRange);
  await fc.assert(
    fc.property(fc.array(fc.integer({ min: 90, max: 210 }), { maxLength: 5 }), (reservedPids) => {
      const freeRange = largestFreeRange(smallRange, reservedPids);
      expect(reservedPids.some((pid) => pid >= freeRange.low && pid <= freeRange.high)).toBe(false);
      expect(freeRange.low).toBeGreaterThanOrEqual(smallRange.low);
      expect(freeRange.high).toBeLessThanOrEqual(smallRange.high);
    }),
  );
});

test('sets pid_max to the end of the range only if pid_max is per namespace', () => {
  expect(['6.14.0', '6.18.44-x', '7.0', '6.13.9', '5.10'].map(hasPerNamespacePidMax)).toEqual([
    true,
    true,
    true,
    false,
    false,
  ]);
  expect(wantedPidMax(range, true, 4_194_304)).toBe(high + 1);
  expect(wantedPidMax(range, true, high + 1)).toBeUndefined();
  expect(wantedPidMax(range, false, 32_768)).toBeUndefined();
  expect(wantedPidMax(range, false, 4_194_304)).toBeUndefined();
});
