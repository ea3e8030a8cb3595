// What a host is lent, by name: the same as test/integration/exported-files.test.ts tries by number.
import { isExported } from '../../../../../agent/migration/sandbox/exported-paths';

test.each<[string, readonly string[], boolean]>([
  ['/srv/job/log', ['/srv/job'], true],
  ['/srv/jobs', ['/srv/job'], false],
  ['/home/anna/thesis', ['/home/anna'], true],
  ['/home/anna/.bashrc', ['/home/anna'], false],
  ['/home/anna/.bashrc', ['/home/anna', '/home/anna/.bashrc'], true],
  ['/home/anna/thesis', ['/home', '/'], false],
])('whether a host can write to %s that was lent %p: %p', (path, exportedPaths, expected) => {
  expect(isExported(path, exportedPaths, '/home/anna')).toBe(expected);
});
