// Tests the estimate of a migration's cost, and the moving averages of bandwidth and fixed downtime from
// which the estimate is computed.
import * as fc from 'fast-check';
import {
  DEFAULT_FIXED_COST_MS,
  MIN_SAMPLE_BYTES,
  updateBandwidth,
  updateFixedCostMs,
  estimateMigrationCostMs,
} from '../../../../scheduler/load/migration-cost';

const MIB = 1 << 20;

test.each([
  [undefined, 100 * MIB, 200, 500 * MIB],
  [500 * MIB, 100 * MIB, 1000, 350 * MIB],
  [undefined, MIB, 1, undefined],
  [3, MIB, 1, 3],
  [3, 100 * MIB, 0, 3],
])('updates a bandwidth of %s after %d bytes in %d ms to %s', (old, bytes, ms, expected) => {
  expect(updateBandwidth(old, bytes, ms)).toBe(expected);
});

test('keeps the bandwidth estimate between the old estimate and the measurement', async () => {
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: 2 ** 40 }),
      fc.integer({ min: MIN_SAMPLE_BYTES, max: 2 ** 40 }),
      fc.integer({ min: 1, max: 1e6 }),
      (old, bytes, ms) => {
        const measured = (1000 * bytes) / ms;
        const mean = updateBandwidth(old, bytes, ms) ?? NaN;
        const rounding = 1e-9 * Math.max(old, measured);
        return mean >= Math.min(old, measured) - rounding && mean <= Math.max(old, measured) + rounding;
      },
    ),
  );
});

test('estimates the cost as the fixed cost plus the memory transfer time', () => {
  expect(estimateMigrationCostMs(0, 100)).toBe(DEFAULT_FIXED_COST_MS);
  expect(estimateMigrationCostMs(50, 100, 20)).toBe(520);
});

test('moves the fixed cost gradually toward measurements, and caps outliers', () => {
  const once = updateFixedCostMs(DEFAULT_FIXED_COST_MS, 500);
  expect(once).toBeGreaterThan(DEFAULT_FIXED_COST_MS);
  expect(once).toBeLessThan(500);
  expect(updateFixedCostMs(DEFAULT_FIXED_COST_MS, 0)).toBe(DEFAULT_FIXED_COST_MS);
  expect(updateFixedCostMs(DEFAULT_FIXED_COST_MS, 1e9)).toBe(updateFixedCostMs(DEFAULT_FIXED_COST_MS, 1e6));
});
