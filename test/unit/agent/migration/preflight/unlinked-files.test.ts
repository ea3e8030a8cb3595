// Removed files that a unit has open or mapped: whether its user may have their contents.
import type { FoundFile } from '../../../../../agent/platform/native/user-files';
import type { ProcFd, ProcMap } from '../../../../../agent/platform/linux/proc/proc';
import { unreadableUnlinkedFileReason } from '../../../../../agent/migration/preflight/unlinked-files';
import type { Refusal } from '../../../../../proto/errors';
import { refusalLike } from '../../../../helpers/refusal-matchers';

const USER = { uid: 1000, gid: 100, groups: [27] };
const openFd = (link: string): { pid: number; fd: ProcFd } => ({
  pid: 1,
  fd: { link, procPath: link } as ProcFd,
});

/** What is said of a program with these files, of which root has all and nobody else may read `secret`. */
function refusalReason(links: readonly string[], maps: readonly string[] = []): Promise<Refusal | undefined> {
  const follow = (names: readonly string[]): Promise<FoundFile[]> =>
    Promise.resolve(
      names.map(
        (name) => ({ uid: 0, gid: 0, mode: name.includes('secret') ? 0o100711 : 0o100644 }) as FoundFile,
      ),
    );
  const mapped = maps.map((path) => ({ path, procPath: path }) as ProcMap);
  return unreadableUnlinkedFileReason({ follow }, USER, links.map(openFd), mapped);
}

test('a removed file that its user may not read keeps a program, also if it only runs it', async () => {
  const message = refusalLike('deleted-file-unreadable', '/tmp/secret');
  expect(await refusalReason(['/tmp/secret (deleted)'])).toEqual(message);
  expect(await refusalReason([], ['/usr/bin/python (deleted)', '/tmp/secret (deleted)'])).toEqual(message);
});

test('what he may read, what has its name, and memory without files keep nobody', async () => {
  expect(await refusalReason(['/tmp/x (deleted)', '/tmp/secret', '/memfd:secret (deleted)'])).toBeUndefined();
});
