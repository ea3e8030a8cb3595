// Tests the backoff between restarts of a helper that keeps crashing.
import { HelperRestarts } from '../../../../../agent/platform/native/helper-restarts';

test('doubles the delay up to the limit, and forgets the crashes of a helper that has recovered', () => {
  const restarts = new HelperRestarts('krg-spawn', undefined, 300);
  const crashTimesMs = [0, 1000, 2000, 3000, 4000, 5000, 60_000];
  expect(crashTimesMs.map((nowMs) => restarts.recordCrash('killed', nowMs))).toEqual([
    0, 50, 100, 200, 300, 300, 0,
  ]);
});
