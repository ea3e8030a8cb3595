// Tests the edits to the image of file locks that CRIU acquires when it restores a process tree.
import { withFileLocks, type ImageLock } from '../../../../../agent/platform/criu/image-locks';

const HEADER = Buffer.from([1, 2, 3, 4, 5, 6, 7, 8]);
const FLOCK: ImageLock = { pid: 300, fd: 9, kind: 'FLOCK', write: true, start: 0, length: 0 };
const RANGE: ImageLock = { pid: 300, fd: 9, kind: 'OFDLCK', write: false, start: 2 ** 40, length: 10 };
// Entries in CRIU's encoding, with the fields flag, type, pid, fd, start and len.
const FLOCK_ENTRY = [13, 0, 0, 0, 8, 2, 16, 1, 24, 172, 2, 32, 9, 40, 0, 48, 0];
const RANGE_ENTRY = [18, 0, 0, 0, 8, 4, 16, 0, 24, 172, 2, 32, 9, 40, 128, 128, 128, 128, 128, 32, 48, 10];

test('adds the locks that the home node reports, with whole-file locks first', () => {
  expect([...withFileLocks(HEADER, () => true, [RANGE, FLOCK])]).toEqual([
    ...HEADER,
    ...FLOCK_ENTRY,
    ...RANGE_ENTRY,
  ]);
});

test('encodes an offset beyond 2 ** 53 exactly', () => {
  const image = withFileLocks(HEADER, () => true, [{ ...RANGE, start: 2n ** 62n + 1n }]);
  expect([...image.subarray(-12)]).toEqual([40, 129, 128, 128, 128, 128, 128, 128, 128, 64, 48, 10]);
});

test('keeps only the dumped locks that migrate with the tree', () => {
  const image = withFileLocks(HEADER, () => true, [FLOCK, { ...RANGE, pid: 301 }]);
  expect([...withFileLocks(image, (pid, fd) => pid === 300 && fd === 9, [])]).toEqual([
    ...HEADER,
    ...FLOCK_ENTRY,
  ]);
  expect(withFileLocks(image, () => false, [])).toEqual(HEADER);
});
