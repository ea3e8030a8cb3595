// Tests which user may read which files of a process in the cluster-wide /proc. A row is the binary encoding
// of one process's /proc files.
import {
  hasSingleOwner,
  permittedKinds,
  mayReadFile,
  redactRow,
} from '../../../../../agent/api/procfs/access';
import { encodeRow, partNumberOf, withoutParts } from '../../../../../agent/api/procfs/row-format';

const FILES = new Map([
  ['environ', 'SECRET=1'],
  ['limits', 'all'],
  ['exe', '/bin/x'],
  ['wchan', 'do_wait'],
]);
const row = (uid: number, gid: number, files = FILES): Buffer =>
  encodeRow({
    pid: 5,
    tgid: 5,
    uid,
    gid,
    startTicks: 9,
    processor: 0,
    head: 'h',
    middle: 'm',
    tail: 't',
    status: 's',
    cmdline: 'c',
    files,
  });

test('removes private files from a row unless the reader is root or has the same UID and GID', () => {
  const fullRow = row(1000, 100);
  expect(redactRow({ uid: 1000, gid: 100 }, fullRow)).toBe(fullRow);
  expect(redactRow({ uid: 0, gid: 0 }, fullRow)).toBe(fullRow);
  const publicRow = row(1000, 100, new Map([['limits', 'all']]));
  for (const reader of [
    { uid: 1001, gid: 100 },
    { uid: 1000, gid: 7 },
  ])
    expect(redactRow(reader, fullRow)).toEqual(publicRow);
});

test('produces a well-formed row after removing files', () => {
  const shorter = withoutParts(row(1, 1), new Set([partNumberOf('environ') ?? 0]));
  expect(shorter).toEqual(row(1, 1, new Map([...FILES].filter(([name]) => name !== 'environ'))));
  expect(shorter.readUInt32LE(0)).toBe(shorter.length);
});

test('lets only root request the restricted kind of data', () => {
  expect(permittedKinds({ uid: 1000, gid: 1 }, ['environ', 'restricted', ''])).toEqual(['environ']);
  expect(permittedKinds({ uid: 0, gid: 0 }, ['environ', 'restricted'])).toEqual(['environ', 'restricted']);
});

test.each([
  ['fd', 1000, 1, true],
  ['fd', 1001, 1, false],
  ['environ', 1000, 2, false],
  ['environ', 0, 0, true],
  ['limits', 1001, 1, true],
])('reading %s of a process owned by 1000:1 as %d:%d is allowed: %p', (name, uid, gid, isAllowed) => {
  expect(mayReadFile({ uid, gid }, name, { uid: 1000, gid: 1 })).toBe(isAllowed);
});

test.each([
  ['1000\t1000\t1000\t1000', '5\t5\t5\t5', 1000, true],
  ['1000\t0\t0\t0', '5\t5\t5\t5', 0, false],
  ['0\t1000\t0\t1000', '5\t5\t5\t5', 1000, false],
  ['1000\t1000\t1000\t1000', '5\t42\t42\t42', 1000, false],
  ['1000\t1000\t1000\t1000', '5\t5\t5\t5', 0, false],
  ['1000\t1000\t1000\t1000', '5\t5\t5\t5', undefined, false],
])(
  'a process with UIDs %s, GIDs %s and /proc files owned by %s has a single owner: %p',
  (users, groups, owner, expected) => {
    expect(hasSingleOwner(`Name:\tx\nUid:\t${users}\nGid:\t${groups}\n`, owner)).toBe(expected);
  },
);
