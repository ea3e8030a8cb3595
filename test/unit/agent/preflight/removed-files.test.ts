// Removed files that a unit has open or mapped: whether its user may have their contents.
import type { FoundFile } from '../../../../agent/native/user-files';
import type { ProcFd, ProcMap } from '../../../../agent/linux/proc/proc';
import { removedReason } from '../../../../agent/preflight/removed-files';
import type { Refusal } from '../../../../proto/errors';
import { refusalLike } from '../../../helpers/refusal-matchers';

const USER = { uid: 1000, gid: 100, groups: [27] };
const held = (link: string): { pid: number; fd: ProcFd } => ({ pid: 1, fd: { link, at: link } as ProcFd });

/** What is said of a program with these files, of which root has all and nobody else may read `secret`. */
function verdict(links: readonly string[], maps: readonly string[] = []): Promise<Refusal | undefined> {
  const follow = (names: readonly string[]): Promise<FoundFile[]> =>
    Promise.resolve(
      names.map(
        (name) => ({ uid: 0, gid: 0, mode: name.includes('secret') ? 0o100711 : 0o100644 }) as FoundFile,
      ),
    );
  const mapped = maps.map((path) => ({ path, at: path }) as ProcMap);
  return removedReason({ follow }, USER, links.map(held), mapped);
}

test('a removed file that its user may not read keeps a program, also if it only runs it', async () => {
  const sentence = refusalLike('deleted-file-unreadable', '/tmp/secret');
  expect(await verdict(['/tmp/secret (deleted)'])).toEqual(sentence);
  expect(await verdict([], ['/usr/bin/python (deleted)', '/tmp/secret (deleted)'])).toEqual(sentence);
});

test('what he may read, what has its name, and memory without files keep nobody', async () => {
  expect(await verdict(['/tmp/x (deleted)', '/tmp/secret', '/memfd:secret (deleted)'])).toBeUndefined();
});
