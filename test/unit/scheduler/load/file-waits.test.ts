// Tests the smoothed measurement of how long a migrated process waits for files from its home node, and the
// decision whether the process is file-bound.
import { updateFileWaits, isFileBound, type FileWaits } from '../../../../scheduler/load/file-waits';

const waitsAfter = (seconds: number, waitedMsEach: number): FileWaits | undefined =>
  Array.from({ length: seconds + 1 }).reduce<FileWaits | undefined>(
    (last, _, second) => updateFileWaits(last, 1000 + second * waitedMsEach, second * 1000),
    undefined,
  );

test('ignores wait time from before the first reading', () =>
  expect(updateFileWaits(undefined, 90_000, 5).share).toBe(0));

test('takes several seconds to follow a rise or a fall in wait time', () => {
  expect(waitsAfter(1, 800)?.share).toBeCloseTo(0.2);
  expect(waitsAfter(20, 800)?.share).toBeCloseTo(0.8, 1);
  const steady = waitsAfter(20, 800);
  expect(updateFileWaits(steady, steady?.waitedMs ?? 0, 24_000).share).toBe(0);
});

test('does not count a counter reset as wait time', () =>
  expect(updateFileWaits(waitsAfter(20, 800), 0, 24_000).share).toBe(0));

test.each([
  ['waits all the time', 1, 0.02, true],
  ['waits a little longer than it computes', 0.5, 0.4, true],
  ['computes longer than it waits', 0.4, 0.5, false],
  ['computes while its files are read ahead', 1, 0.95, false],
  ['computes on several CPUs', 1, 3.5, false],
  ['sleeps, and waits now and then', 0.1, 0.01, false],
])('decides whether a process is file-bound when it %s', (_, part, load, expected) =>
  expect(isFileBound(part, load)).toBe(expected),
);
