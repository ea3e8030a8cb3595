// Tests that a dump fails, instead of dropping POSIX locks, if the locks cannot be read completely.
import { readTreePosixLocks } from '../../../../../agent/migration/source/dump';
import { ProcMemoryReader } from '../../../../../agent/platform/native/proc-memory-reader';

const LOCK_LINE = 'lock:\t1: POSIX  ADVISORY  WRITE 70 08:01:5 0 9\n';

function readLocks(readFdinfo: (maxBytes: number) => Buffer): Promise<unknown[]> {
  const reader = new ProcMemoryReader((_file, _pids, maxBytes) => Promise.resolve([readFdinfo(maxBytes)]));
  const tree = { record: { processes: [{ pid: 7, outerPid: 70 }] } };
  return readTreePosixLocks(reader, tree as never, 1000, [
    { pid: 7, fd: { fd: 3, locks: ['POSIX'] } },
  ] as never);
}

function timeOut(): never {
  throw new Error('timed out');
}

test('reads the locks of a descriptor', async () => {
  expect(await readLocks(() => Buffer.from(LOCK_LINE))).toMatchObject([{ pid: 7, fd: 3, kind: 'POSIX' }]);
});

test.each<[string, (maxBytes: number) => Buffer, object]>([
  ['times out', timeOut, { refusal: { code: 'file-query-timeout' } }],
  ['is empty', () => Buffer.alloc(0), { message: 'cannot read the locks of descriptor 3 of process 7' }],
  ['is truncated', (maxBytes) => Buffer.alloc(maxBytes, '\n'), { refusal: { code: 'lock-table-too-long' } }],
  [
    'has too many locks',
    () => Buffer.from(LOCK_LINE.repeat(65_537)),
    { refusal: { code: 'lock-table-too-long' } },
  ],
])('fails if the fdinfo %s', async (_label, readFdinfo, error) => {
  await expect(readLocks(readFdinfo)).rejects.toMatchObject(error);
});
