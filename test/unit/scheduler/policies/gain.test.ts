// Tests the formulas for the time that a migration saves, against values computed by hand. A node's stretch
// is the wall time that one second of work takes on the node.
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import {
  gainMs,
  breakEvenStretch,
  residencyMs,
  expectedRemainingMs,
  effectiveSpeed,
  usedCpuMs,
} from '../../../../scheduler/policies/gain';
import { estimateMigrationCostMs } from '../../../../scheduler/load/migration-cost';
import { aProcess } from '../fixtures';

const NOW = 100_000;

test('uses the measured CPU time, or else estimates it from the age and the CPU use', () => {
  expect(usedCpuMs(aProcess(1, { cpuMs: 7_000, startedAtMs: 0, load: 1 }), NOW)).toBe(7_000);
  expect(usedCpuMs(aProcess(1, { startedAtMs: 40_000, load: 0.5 }), NOW)).toBe(30_000);
  expect(usedCpuMs(aProcess(1, { startedAtMs: 40_000, load: 3 }), NOW)).toBe(60_000);
});

test('expects 1, 0.414 and 3 times the used CPU time to remain for the exponents 1, 2 and 0.5', () => {
  const residual = (lifetimeExponent: number): number =>
    expectedRemainingMs(aProcess(1, { cpuMs: 1_000 }), NOW, { ...DEFAULT_POLICY, lifetimeExponent });
  expect([1, 2, 0.5].map((exponent) => Math.round(residual(exponent)))).toEqual([1_000, 414, 3_000]);
});

test('computes the gain as remaining work times the stretch difference minus the cost, which is zero at break-even', () => {
  expect(gainMs(10_000, 3, 1.25, 500)).toBe(17_000);
  expect(gainMs(10_000, 3, breakEvenStretch(10_000, 3, 500), 500)).toBeCloseTo(0, 9);
  expect(breakEvenStretch(0, 3, 500)).toBe(-Infinity);
});

test('doubles the minimum stay with each migration up to five minutes, unless backoff is disabled', () => {
  const residencyAfter = (migrationCount: number): number =>
    residencyMs(aProcess(1, { migrationCount, migrationCostMs: 500 }), DEFAULT_POLICY);
  expect([0, 1, 2, 3, 4, 5, 60].map(residencyAfter)).toEqual([
    0, 16_000, 32_000, 64_000, 128_000, 256_000, 300_000,
  ]);
  expect(residencyMs(aProcess(1, { migrationCount: 5 }), { ...DEFAULT_POLICY, backoff: false })).toBe(0);
});

test('estimates the cost as the fixed cost plus the memory transfer time', () => {
  expect(estimateMigrationCostMs(0, 1)).toBe(100);
  expect(estimateMigrationCostMs(200 << 20, 100 << 20)).toBe(2_100);
});

test('reduces the effective speed of a node with an interactive user', () => {
  expect([effectiveSpeed(3, true, DEFAULT_POLICY), effectiveSpeed(3, false, DEFAULT_POLICY)]).toEqual([2, 3]);
});
