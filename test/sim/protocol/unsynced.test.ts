// Which records a loss of power leaves of those written without fsync.
import { mulberry32 } from '../../helpers/random';
import { UnsyncedMap } from './unsynced';

/**
 * What is found, over many losses of power, after a record was written as 1 and 2 and deleted, each at its
 * time.
 */
function survivingValues(timesMs: readonly number[], powerLossMs: number): unknown {
  const rng = mulberry32(1);
  const values = new Set<number | undefined>();
  for (let trial = 0; trial < 100; trial += 1) {
    let now = 0;
    const store = new UnsyncedMap<number>(() => now);
    for (const [index, atMs] of timesMs.entries()) {
      now = atMs;
      if (index < 2) store.set(7, index + 1);
      else store.delete(7);
    }
    now = powerLossMs;
    store.losePower(rng);
    values.add(store.get(7));
  }
  return [...values].sort();
}

test('what was written of late is there, as it was before, or not at all', () => {
  expect(survivingValues([0, 1], 2)).toEqual([1, 2, undefined]);
});

test('what was deleted of late may be back', () => {
  expect(survivingValues([0, 1, 50_000], 50_001)).toEqual([2, undefined]);
});

test('what the kernel has written back is as it was', () => {
  expect(survivingValues([0, 1], 40_000)).toEqual([2]);
});
