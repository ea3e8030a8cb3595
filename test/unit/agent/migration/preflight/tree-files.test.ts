// Tests the list of files that a process tree needs on the target node of a migration.
import type { ProcMap } from '../../../../../agent/platform/linux/proc/proc';
import { listTreeFiles } from '../../../../../agent/migration/preflight/tree-files';

test('lists each file once with its most demanding use, and omits unnamed and kernel files', () => {
  const map = (path: string, perms = 'r--p'): ProcMap => ({
    procPath: '',
    perms,
    dev: '0:1',
    inode: 1,
    path,
  });
  expect(
    listTreeFiles(
      [],
      [
        map('/a'),
        map('/b', 'rw-s'),
        map('/gone (deleted)'),
        map('/dev/zero'),
        map('/memfd:x'),
        map('[heap]'),
      ],
      ['/a', '/proc/1', '/sys', '/processing'].map((path) => ({ path, procPath: '' })),
    ).map(({ path, use }) => ({ path, use })),
  ).toEqual([
    { path: '/a', use: 'mapped' },
    { path: '/b', use: 'shared' },
    { path: '/processing', use: 'cwd' },
  ]);
});
