// Preflight check for deleted files ("ghost" files in CRIU) that a process tree has open or mapped. CRIU
// copies such files into its images, and the restore recreates them with the tree's user as owner. The user
// must therefore already have read permission.
import type { FileUser } from '../../platform/linux/proc/credentials';
import { mayOwnGhost, unreadableReason } from '../../platform/criu/image-ghosts';
import type { ProcMap } from '../../platform/linux/proc/proc';
import type { ProcessFd } from '../../platform/native/channel';
import type { UserFiles } from '../../platform/native/user-files';
import { refusal, type Refusal } from '../../../proto/errors';

const UNLINKED_PATTERN = /^\/(?!memfd:|dev\/zero |SYSV).* \(deleted\)$/;

interface DeletedCandidates {
  readonly descriptors: readonly ProcessFd[];
  readonly maps: readonly ProcMap[];
  readonly workingDirectories: readonly { readonly path: string; readonly procPath: string }[];
}

/** Returns why a tree's deleted files or directories cannot be restored, or undefined if they can. */
export async function ghostReason(
  files: Pick<UserFiles, 'follow'>,
  user: FileUser | 'root',
  { descriptors, maps, workingDirectories }: DeletedCandidates,
): Promise<Refusal | undefined> {
  return (
    (await unreadableUnlinkedFileReason(files, user, descriptors, maps)) ??
    (await deletedWorkingDirectoryReason(files, workingDirectories))
  );
}

/**
 * Returns a refusal if `user` may not read one of the tree's deleted files, and undefined
 * otherwise. Rejects if a file system does not respond.
 */
export async function unreadableUnlinkedFileReason(
  files: Pick<UserFiles, 'follow'>,
  user: FileUser | 'root',
  descriptors: readonly ProcessFd[],
  maps: readonly ProcMap[],
): Promise<Refusal | undefined> {
  if (user === 'root') return undefined;
  const all = [...descriptors.map(({ fd: { link, procPath } }) => ({ path: link, procPath })), ...maps];
  const unlinked = [
    ...new Map(
      all.filter(({ path }) => UNLINKED_PATTERN.test(path)).map(({ path, procPath }) => [procPath, path]),
    ),
  ];
  const found = await files.follow(unlinked.map(([at]) => at));
  const index = found.findIndex((file) => file !== undefined && !mayOwnGhost(user, file));
  return index < 0 ? undefined : unreadableReason((unlinked[index]?.[1] ?? '').replace(/ \(deleted\)$/, ''));
}

/**
 * Returns a refusal if one of the working directories has been deleted, and undefined otherwise. The restore
 * recreates such a directory elsewhere (image-ghosts.ts), where ".." would lead to other files. Rejects if a
 * file system does not respond.
 */
async function deletedWorkingDirectoryReason(
  files: Pick<UserFiles, 'follow'>,
  directories: DeletedCandidates['workingDirectories'],
): Promise<Refusal | undefined> {
  const unlinked = directories.filter(({ path }) => UNLINKED_PATTERN.test(path));
  if (unlinked.length === 0) return undefined;
  const found = await files.follow(unlinked.map(({ procPath }) => procPath));
  const deleted = unlinked.find((_, index) => found[index]?.isDeleted === true);
  return deleted && refusal('working-directory-deleted', { path: deleted.path.replace(/ \(deleted\)$/, '') });
}
