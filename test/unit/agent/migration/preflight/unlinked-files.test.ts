// Tests the check on deleted files that a process tree has open or mapped. A migration copies the contents of
// such files, so the tree's user must be allowed to read them.
import type { FoundFile } from '../../../../../agent/platform/native/user-files';
import type { ProcFd, ProcMap } from '../../../../../agent/platform/linux/proc/proc';
import { checkGhosts } from '../../../../../agent/migration/preflight/unlinked-files';
import type { Refusal } from '../../../../../proto/errors';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const USER = { uid: 1000, gid: 100, groups: [27] };
const openFd = (link: string): { pid: number; fd: ProcFd } => ({
  pid: 1,
  fd: { link, procPath: link } as ProcFd,
});

/**
 * Returns the refusal for a process with the given open and mapped files. Root owns all the files, and other
 * users may read every file whose name does not contain "secret".
 */
async function refusalReason(
  links: readonly string[],
  maps: readonly string[] = [],
): Promise<Refusal | undefined> {
  const follow = (names: readonly string[]): Promise<FoundFile[]> =>
    Promise.resolve(
      names.map((name) => {
        const mode = name.includes('secret') ? 0o100711 : 0o100644;
        return { uid: 0, gid: 0, mode, dev: 1, inode: name.length, mayRead: true } as FoundFile;
      }),
    );
  const files = { follow, followFor: (_user: unknown, names: readonly string[]) => follow(names) };
  const mapped = maps.map((path) => ({ path, procPath: path }) as ProcMap);
  const candidates = { descriptors: links.map(openFd), maps: mapped, workingDirectories: [] };
  return await checkGhosts(files, USER, candidates);
}

test('refuses a deleted file that the user cannot read, even if the file is only mapped', async () => {
  const message = refusalLike('deleted-file-unreadable', '/tmp/secret');
  expect(await refusalReason(['/tmp/secret (deleted)'])).toEqual(message);
  expect(await refusalReason([], ['/usr/bin/python (deleted)', '/tmp/secret (deleted)'])).toEqual(message);
});

test('accepts a readable deleted file, an unreadable file that still has a name, and a memfd', async () => {
  expect(await refusalReason(['/tmp/x (deleted)', '/tmp/secret', '/memfd:secret (deleted)'])).toBeUndefined();
});
