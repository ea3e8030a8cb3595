// Tests which paths an export list opens to an untrusted node. These tests match by name;
// test/integration/exported-files.test.ts checks the same rules by inode number.
import { isExported } from '../../../../../agent/migration/sandbox/exported-paths';

test.each<[string, readonly string[], boolean]>([
  ['/srv/job/log', ['/srv/job'], true],
  ['/srv/jobs', ['/srv/job'], false],
  ['/home/anna/thesis', ['/home/anna'], true],
  ['/home/anna/.bashrc', ['/home/anna'], false],
  ['/home/anna/.bashrc', ['/home/anna', '/home/anna/.bashrc'], true],
  ['/home/anna/thesis', ['/home', '/'], false],
])(
  'decides whether an untrusted node can write to %s with the exports %p: %p',
  (path, exportedPaths, expected) => {
    expect(isExported(path, exportedPaths, '/home/anna')).toBe(expected);
  },
);
