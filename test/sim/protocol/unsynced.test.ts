// Tests which versions of a record that was written without fsync can survive a simulated power loss.
import { mulberry32 } from '../../helpers/random';
import { UnsyncedMap } from './unsynced';

/**
 * Writes the value 1, writes the value 2 and deletes the record, at the times in `timesMs`, and then cuts the
 * power. Returns the distinct values that survive in 100 trials.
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

test('a recently written record has its new value, has an older value, or is missing', () => {
  expect(survivingValues([0, 1], 2)).toEqual([1, 2, undefined]);
});

test('a recently deleted record can reappear', () => {
  expect(survivingValues([0, 1, 50_000], 50_001)).toEqual([2, undefined]);
});

test('a record survives intact once the kernel has written it back', () => {
  expect(survivingValues([0, 1], 40_000)).toEqual([2]);
});
