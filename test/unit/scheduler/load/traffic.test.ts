// Tests the measurement of a process's network traffic, and the threshold above which the process counts as
// network-bound.
import { isNetworkBound, trafficRate } from '../../../../scheduler/load/traffic';

test('computes the rate since the last sample, and reports 0 when closed connections lower the counter', () => {
  const last = { atMs: 1000, bytes: 50_000_000 };
  expect(trafficRate(last, { atMs: 3000, bytes: 150_000_000 })).toBe(50_000_000);
  expect(trafficRate(last, { atMs: 3000, bytes: 0 })).toBe(0);
  expect(trafficRate(last, last)).toBe(0);
  expect(isNetworkBound(50_000_000)).toBe(true);
  expect(isNetworkBound(1_000_000)).toBe(false);
});
