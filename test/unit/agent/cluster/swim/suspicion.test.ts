// How long suspicions last, against the figures that memberlist's formulas give for its own defaults and for
// ours.
import { DEFAULT_MEMBERSHIP } from '../../../../../agent/cluster/swim/config';
import { retransmitLimit } from '../../../../../agent/cluster/swim/rumors';
import { syncIntervalMs } from '../../../../../agent/cluster/swim/dissemination';
import {
  withConfirmation,
  newSuspicion,
  suspicionTimeoutMs,
  requiredConfirmations,
} from '../../../../../agent/cluster/swim/suspicion';

const ours = DEFAULT_MEMBERSHIP;
const noGrace = { ...ours, suspicionGraceMs: 0 };
/** SuspicionMult 4, so 2 confirmations; SuspicionMaxTimeoutMult 6; ProbeInterval 1 s. */
const memberlist = {
  ...noGrace,
  suspicionMult: 4,
  suspicionMaxMult: 6,
  confirmations: 2,
  probeIntervalMs: 1_000,
};

test.each([
  // N, shortest and longest of memberlist, shortest and longest of ours, in seconds
  [100, 8, 48, 3, 12],
  [1_000, 12, 72, 4.5, 18],
  [10_000, 16, 96, 6, 24],
])('N=%d', (size, minMemberlist, maxMemberlist, minOurs, maxOurs) => {
  expect(suspicionTimeoutMs(2, size, memberlist) / 1_000).toBeCloseTo(minMemberlist, 6);
  expect(suspicionTimeoutMs(0, size, memberlist) / 1_000).toBeCloseTo(maxMemberlist, 6);
  expect(suspicionTimeoutMs(3, size, noGrace) / 1_000).toBeCloseTo(minOurs, 6);
  expect(suspicionTimeoutMs(0, size, noGrace) / 1_000).toBeCloseTo(maxOurs, 6);
});

test('where too few are left to confirm, the shortest time counts at once', () => {
  expect([2, 3, 4, 5, 100].map((size) => requiredConfirmations(size, ours))).toEqual([0, 0, 0, 3, 3]);
  expect(suspicionTimeoutMs(0, 3, noGrace)).toBe(1_500);
  expect(suspicionTimeoutMs(0, 3, ours)).toBe(1_500 + ours.suspicionGraceMs);
  expect(suspicionTimeoutMs(3, 100, ours)).toBe(3_000); // long enough without it
});

test('each confirmation shortens it, the first most of all, and by the logarithm', () => {
  const times = [0, 1, 2, 3, 4].map((count) => suspicionTimeoutMs(count, 100, noGrace));
  expect(times[1]).toBeCloseTo(12_000 - 9_000 * (Math.log(2) / Math.log(4)), 6);
  expect(times[2]).toBeCloseTo(12_000 - 9_000 * (Math.log(3) / Math.log(4)), 6);
  expect(times[4]).toBe(3_000);
});

test('the same node does not confirm itself, and more than are wanted change nothing', () => {
  const suspicion = newSuspicion(9, 1, 100, 0, ours);
  expect(withConfirmation(suspicion, 1, 100, ours)).toBeUndefined();
  const full = [2, 3, 4].reduce(
    (current, by) => withConfirmation(current, by, 100, ours) ?? current,
    suspicion,
  );
  expect(full).toMatchObject({ suspectedBy: [1, 2, 3, 4], deadAtMs: 3_000 });
  expect(withConfirmation(full, 5, 100, ours)).toBeUndefined();
});

test('rumours are told 4 times ceil(log10(N + 1)), and everything is exchanged every 30, 90, 180 and 300 s', () => {
  expect([3, 9, 100, 1_000, 10_000].map((size) => retransmitLimit(size, ours))).toEqual([4, 4, 12, 16, 20]);
  expect([3, 32, 100, 1_000, 10_000].map((size) => syncIntervalMs(size, ours))).toEqual([
    30_000, 30_000, 90_000, 180_000, 300_000,
  ]);
});
