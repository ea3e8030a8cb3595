// Tests the check for open files that the process's user could not reopen (restricted files).
import { findRestrictedFiles } from '../../../../../agent/migration/preflight/restricted-files';
import type { ProcessFd } from '../../../../../agent/platform/native/channel';
import type { FoundFile } from '../../../../../agent/platform/native/user-files';

test('treats a file as restricted if the user lacks the access for which root opened the file', async () => {
  const READ = 0;
  const WRITE = 1;
  const openFd = (fd: number, link: string, flags: number): ProcessFd =>
    ({ pid: 7, fd: { fd, link, flags, mode: 0o100600, linkCount: 1 } }) as ProcessFd;
  const files = {
    find: (_user: unknown, _root: string, names: readonly string[]): Promise<(FoundFile | undefined)[]> =>
      Promise.resolve(
        names.map((name) =>
          name === '/root/log'
            ? undefined
            : ({ uid: name === '/own' ? 5 : 0, mayRead: true, mayWrite: false } as FoundFile),
        ),
      ),
  };
  const user = { uid: 5, gid: 5, groups: [] };
  const open = [
    openFd(1, '/root/log', WRITE),
    openFd(3, '/etc/motd', READ),
    openFd(4, '/etc/motd', WRITE),
    openFd(5, '/own', WRITE),
  ];
  expect([...(await findRestrictedFiles(files, user, open))]).toEqual(['7:1', '7:4']);
  expect([...(await findRestrictedFiles(files, 'root', open))]).toEqual([]);
  const renamed = openFd(0, '/var/spool/job (deleted)', READ);
  expect([...(await findRestrictedFiles(files, 'root', [...open, renamed]))]).toEqual(['7:0']);
});
