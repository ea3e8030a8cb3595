// Preflight check for deleted files ("ghost" files in CRIU) that a process tree has open or mapped. CRIU
// copies such files into its images, and the restore recreates them with the tree's user as owner. The user
// must therefore already have read permission.
import type { FileUser } from '../../platform/linux/proc/credentials';
import { ghostKey, isForeignFile, mayOwnGhost, unreadableReason } from '../../platform/criu/image-ghosts';
import { readMounts, statDeviceToDecimal, type Mount, type ProcMap } from '../../platform/linux/proc/proc';
import type { ProcessFd } from '../../platform/native/channel';
import type { FoundFile, UserFiles } from '../../platform/native/user-files';
import { refusal, type Refusal } from '../../../proto/errors';
import { kernelDevice } from './kernel-files';

const UNLINKED_PATTERN = /^\/(?!memfd:|dev\/zero |SYSV).* \(deleted\)$/;

interface DeletedCandidates {
  readonly descriptors: readonly ProcessFd[];
  readonly maps: readonly ProcMap[];
  readonly workingDirectories: readonly { readonly path: string; readonly procPath: string }[];
}

/** The result of checking a tree's deleted files. */
export interface GhostCheck {
  /** Why the deleted files or directories cannot be restored. */
  readonly reason: Refusal | undefined;
  /** The `ghostKey` of each deleted file of another user that the tree's user may read. */
  readonly readable: ReadonlySet<string>;
}

/**
 * Checks whether a tree's deleted files and directories can be restored. Rejects if a file system does not
 * respond.
 *
 * @param reference a process in the tree's mount namespace
 */
export async function checkGhosts(
  files: Pick<UserFiles, 'follow' | 'followFor'>,
  user: FileUser | 'root',
  candidates: DeletedCandidates,
  reference: number | 'self',
): Promise<GhostCheck> {
  const foreign = user === 'root' ? [] : await findForeignFiles(files, user, candidates);
  const unreadable = foreign.find(({ isReadable }) => !isReadable);
  const reason =
    unreadable === undefined
      ? await deletedWorkingDirectoryReason(files, candidates.workingDirectories)
      : unreadableReason(unreadable.path.replace(/ \(deleted\)$/, ''));
  if (reason !== undefined || foreign.length === 0) return { reason, readable: new Set() };
  const mounts = readMounts(reference);
  return { reason, readable: new Set(foreign.flatMap(({ file }) => keysOf(file, mounts.get(file.mountId)))) };
}

// Lists each of the tree's deleted files that belong to another user once.
async function findForeignFiles(
  files: Pick<UserFiles, 'follow' | 'followFor'>,
  user: FileUser,
  { descriptors, maps }: DeletedCandidates,
): Promise<{ path: string; file: FoundFile; isReadable: boolean }[]> {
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
    return file === undefined ? [] : [{ path, file, isReadable: file.mayRead && mayOwnGhost(user, file) }];
  });
}

// On btrfs, CRIU records the device of the mount, which differs from the device that stat(2) reports.
function keysOf({ dev, inode }: FoundFile, mount: Mount | undefined): string[] {
  const device = statDeviceToDecimal(dev);
  return [{ device }, ...(mount?.type === 'btrfs' ? [mount] : [])].map((item) =>
    ghostKey(kernelDevice(item), inode),
  );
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
