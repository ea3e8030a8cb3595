// Tests the SWIM suspicion timeouts against the values that the formulas of hashicorp/memberlist yield, both
// for memberlist's defaults and for krg's defaults.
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
/**
 * memberlist's defaults: SuspicionMult 4 (hence 2 confirmations), SuspicionMaxTimeoutMult 6, and
 * ProbeInterval 1 s.
 */
const memberlist = {
  ...noGrace,
  suspicionMult: 4,
  suspicionMaxMult: 6,
  confirmations: 2,
  probeIntervalMs: 1_000,
};

test.each([
  // Cluster size, then the timeouts in seconds: memberlist's minimum and maximum, krg's minimum and maximum.
  [100, 8, 48, 3, 12],
  [1_000, 12, 72, 4.5, 18],
  [10_000, 16, 96, 6, 24],
])(
  'matches the expected minimum and maximum timeouts for %d nodes',
  (size, minMemberlist, maxMemberlist, minOurs, maxOurs) => {
    expect(suspicionTimeoutMs(2, size, memberlist) / 1_000).toBeCloseTo(minMemberlist, 6);
    expect(suspicionTimeoutMs(0, size, memberlist) / 1_000).toBeCloseTo(maxMemberlist, 6);
    expect(suspicionTimeoutMs(3, size, noGrace) / 1_000).toBeCloseTo(minOurs, 6);
    expect(suspicionTimeoutMs(0, size, noGrace) / 1_000).toBeCloseTo(maxOurs, 6);
  },
);

test('starts at the minimum timeout when too few nodes exist to confirm', () => {
  expect([2, 3, 4, 5, 100].map((size) => requiredConfirmations(size, ours))).toEqual([0, 0, 0, 3, 3]);
  expect(suspicionTimeoutMs(0, 3, noGrace)).toBe(1_500);
  expect(suspicionTimeoutMs(0, 3, ours)).toBe(1_500 + ours.suspicionGraceMs);
  expect(suspicionTimeoutMs(3, 100, ours)).toBe(3_000); // already long enough without the grace period
});

test('shortens the timeout logarithmically with each confirmation', () => {
  const times = [0, 1, 2, 3, 4].map((count) => suspicionTimeoutMs(count, 100, noGrace));
  expect(times[1]).toBeCloseTo(12_000 - 9_000 * (Math.log(2) / Math.log(4)), 6);
  expect(times[2]).toBeCloseTo(12_000 - 9_000 * (Math.log(3) / Math.log(4)), 6);
  expect(times[4]).toBe(3_000);
});

test('ignores duplicate and surplus confirmations', () => {
  const suspicion = newSuspicion(9, 1, 100, 0, ours);
  expect(withConfirmation(suspicion, 1, 100, ours)).toBeUndefined();
  const full = [2, 3, 4].reduce(
    (current, by) => withConfirmation(current, by, 100, ours) ?? current,
    suspicion,
  );
  expect(full).toMatchObject({ suspectedBy: [1, 2, 3, 4], deadAtMs: 3_000 });
  expect(withConfirmation(full, 5, 100, ours)).toBeUndefined();
});

test('retransmits rumors 4 * ceil(log10(N + 1)) times, and exchanges full state every 30 to 300 s', () => {
  expect([3, 9, 100, 1_000, 10_000].map((size) => retransmitLimit(size, ours))).toEqual([4, 4, 12, 16, 20]);
  expect([3, 32, 100, 1_000, 10_000].map((size) => syncIntervalMs(size, ours))).toEqual([
    30_000, 30_000, 90_000, 180_000, 300_000,
  ]);
});
