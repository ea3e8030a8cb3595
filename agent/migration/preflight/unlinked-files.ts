// Preflight check for deleted files ("ghost" files in CRIU) that a process tree has open or mapped. CRIU
// copies such files into its images, and the restore recreates them with the tree's user as owner. The user
// must therefore already have read permission.
import type { FileUser } from '../../platform/linux/proc/credentials';
import { isForeignFile, mayOwnGhost, unreadableReason } from '../../platform/criu/image-ghosts';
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

/**
 * Returns a refusal if a tree's deleted files and directories cannot be restored. Rejects if a file system does
 * not respond.
 */
export async function checkGhosts(
  files: Pick<UserFiles, 'follow' | 'followFor'>,
  user: FileUser | 'root',
  candidates: DeletedCandidates,
): Promise<Refusal | undefined> {
  const foreign = user === 'root' ? [] : await findForeignFiles(files, user, candidates);
  const unreadable = foreign.find(({ isReadable }) => !isReadable);
  return unreadable === undefined
    ? deletedWorkingDirectoryReason(files, candidates.workingDirectories)
    : unreadableReason(unreadable.path.replace(/ \(deleted\)$/, ''));
}

// Lists each of the tree's deleted files that belong to another user once.
async function findForeignFiles(
  files: Pick<UserFiles, 'follow' | 'followFor'>,
  user: FileUser,
  { descriptors, maps }: DeletedCandidates,
): Promise<{ path: string; isReadable: boolean }[]> {
  const all = [...descriptors.map(({ fd: { link, procPath } }) => ({ path: link, procPath })), ...maps];
  const unlinked = all.filter(({ path }) => UNLINKED_PATTERN.test(path));
  const found = await files.follow(unlinked.map(({ procPath }) => procPath));
  const byInode = new Map<string, { path: string; procPath: string }>();
  for (const [index, use] of unlinked.entries()) {
    const file = found[index];
    if (file !== undefined && isForeignFile(user, file)) byInode.set(`${file.dev}:${file.inode}`, use);
  }
  const uses = [...byInode.values()];
  const judged = await files.followFor(
    user,
    uses.map(({ procPath }) => procPath),
  );
  return uses.flatMap(({ path }, index) => {
    const file = judged[index];
    return file === undefined ? [] : [{ path, isReadable: file.mayRead && mayOwnGhost(user, file) }];
  });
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
