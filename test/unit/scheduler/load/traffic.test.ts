// How much a program talks over the network.
import { isNetworkBound, trafficRate } from '../../../../scheduler/load/traffic';

test('what went over connections since the last look decides, and closing them is no traffic', () => {
  const last = { atMs: 1000, bytes: 50_000_000 };
  expect(trafficRate(last, { atMs: 3000, bytes: 150_000_000 })).toBe(50_000_000);
  expect(trafficRate(last, { atMs: 3000, bytes: 0 })).toBe(0);
  expect(trafficRate(last, last)).toBe(0);
  expect(isNetworkBound(50_000_000)).toBe(true);
  expect(isNetworkBound(1_000_000)).toBe(false);
});
