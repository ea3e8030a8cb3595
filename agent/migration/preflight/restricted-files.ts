// Files that are not for everybody who has to do with them: those that a file system shows to their user and not to
// root, over NFS with root_squash or over FUSE; and those that root has opened for a user who may not.
import { hasLink, readFdLinks } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { ProcessFd } from '../../platform/native/channel';
import type { UserFiles } from '../../platform/native/user-files';
import { descriptorKey, directionOf, isRegular, LAST_STDIO_FD } from './plan-descriptors';

const REGULAR_PATH_PATTERN = /^\/(?!(dev|proc|sys)\/)/;

/** Whether these processes have such files. Rejects when a file system does not answer. */
export async function anyFileDeniedToRoot(
  files: Pick<UserFiles, 'follow'>,
  processes: readonly NodeProcess[],
): Promise<boolean> {
  const names = processes.flatMap(({ outerPid }) => [
    `/proc/${outerPid}/cwd`,
    `/proc/${outerPid}/exe`,
    ...readFdLinks(outerPid)
      .filter(({ link }) => REGULAR_PATH_PATTERN.test(link))
      .map(({ fd }) => `/proc/${outerPid}/fd/${fd}`),
  ]);
  const found = await files.follow(names);
  // of a child that has ended meanwhile nothing is found, and no name is left
  return names.some((name, index) => found[index] === undefined && hasLink(name));
}

/** Whether the file has another name now, which the kernel does not tell: at(1) gives its jobs such an input. */
export function isRenamed({ fd }: ProcessFd): boolean {
  return fd.linkCount > 0 && fd.link.endsWith(' (deleted)');
}

/** Names of the standard streams ("pid:fd") whose files nobody finds by the names they had, wherever the unit goes. */
export function findRenamedStreams(descriptors: readonly ProcessFd[]): ReadonlySet<string> {
  const streams = descriptors.filter(
    (item) => item.fd.fd <= LAST_STDIO_FD && isRegular(item.fd) && isRenamed(item),
  );
  return new Set(streams.map(descriptorKey));
}

/** Names of the descriptors ("pid:fd") whose files this user (null: root) could not open in that way by their names. */
export async function findRestrictedFiles(
  files: Pick<UserFiles, 'find'>,
  user: FileUser | null,
  descriptors: readonly ProcessFd[],
): Promise<ReadonlySet<string>> {
  const named = descriptors.filter(
    ({ fd }) => isRegular(fd) && REGULAR_PATH_PATTERN.test(fd.link) && fd.linkCount > 0,
  );
  if (user === null || named.length === 0) return new Set(named.filter(isRenamed).map(descriptorKey));
  const found = await files.find(
    user,
    '',
    named.map(({ fd }) => fd.link),
  );
  const isRestricted = ({ fd }: ProcessFd, index: number): boolean => {
    const file = found[index];
    if (file?.uid === user.uid) return false; // he can allow himself
    const direction = directionOf(fd);
    return !(
      (direction === 'out' || file?.mayRead === true) &&
      (direction === 'in' || file?.mayWrite === true)
    );
  };
  return new Set(named.filter(isRestricted).map(descriptorKey));
}
