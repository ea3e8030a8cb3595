// How much a program waits for its home's files, and whether that is too much.
import { updateFileWaits, isFileBound, type FileWaits } from '../../../../scheduler/load/file-waits';

const waitsAfter = (seconds: number, waitedMsEach: number): FileWaits | undefined =>
  Array.from({ length: seconds + 1 }).reduce<FileWaits | undefined>(
    (last, _, second) => updateFileWaits(last, 1000 + second * waitedMsEach, second * 1000),
    undefined,
  );

test('what a room has waited before it is looked at first does not count', () =>
  expect(updateFileWaits(undefined, 90_000, 5).share).toBe(0));

test('it takes some seconds to believe that programs wait, and that they do not any more', () => {
  expect(waitsAfter(1, 800)?.share).toBeCloseTo(0.2);
  expect(waitsAfter(20, 800)?.share).toBeCloseTo(0.8, 1);
  const steady = waitsAfter(20, 800);
  expect(updateFileWaits(steady, steady?.waitedMs ?? 0, 24_000).share).toBe(0);
});

test('a count that begins anew is no wait', () =>
  expect(updateFileWaits(waitsAfter(20, 800), 0, 24_000).share).toBe(0));

test.each([
  ['waits all the time', 1, 0.02, true],
  ['waits a little longer than it computes', 0.5, 0.4, true],
  ['computes longer than it waits', 0.4, 0.5, false],
  ['computes while its files are read ahead', 1, 0.95, false],
  ['computes on several CPUs', 1, 3.5, false],
  ['sleeps, and waits now and then', 0.1, 0.01, false],
])('of one that %s', (_, part, load, expected) => expect(isFileBound(part, load)).toBe(expected));
