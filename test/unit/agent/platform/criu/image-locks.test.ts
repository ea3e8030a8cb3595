// Locks that are taken when a unit is restored.
import { withFileLocks, type ImageLock } from '../../../../../agent/platform/criu/image-locks';

const HEADER = Buffer.from([1, 2, 3, 4, 5, 6, 7, 8]);
const FLOCK: ImageLock = { pid: 300, fd: 9, kind: 'FLOCK', write: true, start: 0, length: 0 };
const RANGE: ImageLock = { pid: 300, fd: 9, kind: 'OFDLCK', write: false, start: 2 ** 40, length: 10 };
// As CRIU writes them: flag, type, pid, fd, start, len.
const FLOCK_ENTRY = [13, 0, 0, 0, 8, 2, 16, 1, 24, 172, 2, 32, 9, 40, 0, 48, 0];
const RANGE_ENTRY = [18, 0, 0, 0, 8, 4, 16, 0, 24, 172, 2, 32, 9, 40, 128, 128, 128, 128, 128, 32, 48, 10];

test('locks that the home knows of are added, those on whole files first', () => {
  expect([...withFileLocks(HEADER, () => true, [RANGE, FLOCK])]).toEqual([
    ...HEADER,
    ...FLOCK_ENTRY,
    ...RANGE_ENTRY,
  ]);
});

test('of the locks in the images those stay that go along', () => {
  const image = withFileLocks(HEADER, () => true, [FLOCK, { ...RANGE, pid: 301 }]);
  expect([...withFileLocks(image, (pid, fd) => pid === 300 && fd === 9, [])]).toEqual([
    ...HEADER,
    ...FLOCK_ENTRY,
  ]);
  expect(withFileLocks(image, () => false, [])).toEqual(HEADER);
});
