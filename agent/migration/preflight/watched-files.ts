// Preflight check for the files of inotify watches. CRIU restores a watch by the file's path, and the kernel then
// requires read permission. A watch keeps working after the file has lost its path or that permission, so only the
// migration would fail. The check looks up paths, and so must not run on a frozen tree.
import { refusal, type Refusal } from '../../../proto/errors';
import { toOwner } from '../../platform/linux/proc/credentials';
import { readMounts, rootOf } from '../../platform/linux/proc/proc';
import { NO_PROCESS, processRefs } from '../../platform/linux/proc/process-ref';
import type { WatchesQuery } from '../../platform/wire/control';
import type { UserFiles } from '../../platform/native/user-files';
import { kernelDevice } from './kernel-files';
import type { TreeFacts } from './tree-facts';

const MAX_DURATION_MS = 500; // a user chooses the number of inotify descriptors
const ROOT = { uid: 0, gid: 0, groups: [] };

/** Returns the mounts in the namespace of the process `reference`, in which to look for watched files. */
export function watchMountsOf(reference: number | 'self'): NonNullable<WatchesQuery['mounts']> {
  return [...readMounts(reference)].map(([id, mount]) => ({
    id,
    device: kernelDevice(mount),
    path: mount.path,
  }));
}

/**
 * Returns a refusal if the tree watches a file that its user cannot read by any path. Rejects if a file system
 * does not respond.
 *
 * @param reference a process in the tree's mount namespace
 */
export async function watchedFileReason(
  files: Pick<UserFiles, 'find' | 'watchedFiles'>,
  { processes, user, inotifyInstances }: Pick<TreeFacts, 'processes' | 'user' | 'inotifyInstances'>,
  reference: number | 'self',
  usesHomefs: boolean,
): Promise<Refusal | undefined> {
  if (inotifyInstances.length === 0) return undefined;
  const refs = processRefs(processes, toOwner(user));
  const mounts = watchMountsOf(reference);
  const findUnreadable = async (query: WatchesQuery): ReturnType<UserFiles['watchedFiles']> => {
    const watched = await files.watchedFiles(query);
    const found = await files.find(
      user,
      rootOf(reference),
      watched.flatMap(({ paths }) => paths),
    );
    const readable = new Set(found.map((file) => (file?.mayRead === true ? file.inode : undefined)));
    return watched.filter(({ inode }) => !readable.has(inode));
  };
  const deadlineMs = performance.now() + MAX_DURATION_MS;
  for (const [
    index,
    {
      pid,
      fd: { fd },
    },
  ] of inotifyInstances.entries()) {
    if (index > 0 && performance.now() > deadlineMs) break;
    const query = {
      inotify: { process: refs.get(pid) ?? NO_PROCESS, fd },
      mounts,
      ...(usesHomefs ? { homefsUser: user === 'root' ? ROOT : user } : {}),
    };
    const suspects = new Set((await findUnreadable(query)).map(({ inode }) => inode));
    if (suspects.size === 0) continue;
    // The tree is running, so a file may have been renamed, or deleted along with its watch, during the check.
    const file = (await findUnreadable(query)).find(({ inode }) => suspects.has(inode));
    if (file === undefined) continue;
    const [path] = file.paths;
    return path === undefined
      ? refusal('watched-file-unreachable', { pid, fd, inode: file.inode })
      : refusal('file-access-denied', {
          file: `the file ${path}, which process ${pid} watches with inotify`,
        });
  }
  return undefined;
}
