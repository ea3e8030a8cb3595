// Which user may read what of a process in the /proc of the cluster.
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

test('a row loses what is private for everybody but its user, of that group, and root', () => {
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

test('parts can be taken out of a row, and it is one still', () => {
  const shorter = withoutParts(row(1, 1), new Set([partNumberOf('environ') ?? 0]));
  expect(shorter).toEqual(row(1, 1, new Map([...FILES].filter(([name]) => name !== 'environ'))));
  expect(shorter.readUInt32LE(0)).toBe(shorter.length);
});

test('what is root’s alone only root may ask for', () => {
  expect(permittedKinds({ uid: 1000, gid: 1 }, ['environ', 'restricted', ''])).toEqual(['environ']);
  expect(permittedKinds({ uid: 0, gid: 0 }, ['environ', 'restricted'])).toEqual(['environ', 'restricted']);
});

test.each([
  ['fd', 1000, 1, true],
  ['fd', 1001, 1, false],
  ['environ', 1000, 2, false],
  ['environ', 0, 0, true],
  ['limits', 1001, 1, true],
])('%s of user 1000 and group 1 by %d:%d: %p', (name, uid, gid, isAllowed) => {
  expect(mayReadFile({ uid, gid }, name, { uid: 1000, gid: 1 })).toBe(isAllowed);
});

test.each([
  ['1000\t1000\t1000\t1000', '5\t5\t5\t5', 1000, true],
  ['1000\t0\t0\t0', '5\t5\t5\t5', 0, false],
  ['0\t1000\t0\t1000', '5\t5\t5\t5', 1000, false],
  ['1000\t1000\t1000\t1000', '5\t42\t42\t42', 1000, false],
  ['1000\t1000\t1000\t1000', '5\t5\t5\t5', 0, false],
  ['1000\t1000\t1000\t1000', '5\t5\t5\t5', undefined, false],
])('users %s, groups %s, files of %s: one user’s alone: %p', (users, groups, owner, expected) => {
  expect(hasSingleOwner(`Name:\tx\nUid:\t${users}\nGid:\t${groups}\n`, owner)).toBe(expected);
});
