// Preflight checks, on the source node, for open files that the process's user cannot access. The user may be
// denied a file that root opened and passed down; krg calls such a file a restricted file.
import { constants } from 'node:fs';
import { refusal, type Refusal } from '../../../proto/errors';
import { O_PATH } from '../../platform/linux/open-flags';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { ProcessFd } from '../../platform/native/channel';
import type { UserFiles } from '../../platform/native/user-files';
import { descriptorKey, directionOf, isRegular, LAST_STDIO_FD } from './plan-descriptors';
import { openDirectories } from './safe-points';

const REGULAR_PATH_PATTERN = /^\/(?!(dev|proc|sys)\/)/;

/**
 * Returns whether the name under which the file was opened is deleted while another hard link remains. The
 * kernel does not report the remaining name. at(1) gives its jobs such a file as standard input.
 */
export function isRenamed({ fd }: ProcessFd): boolean {
  return fd.linkCount > 0 && fd.link.endsWith(' (deleted)');
}

/**
 * Returns a refusal if an open directory has lost its owner's read permission, so that the user's CRIU could not
 * reopen the directory. Judges by the mode alone, because a lookup in a sandbox can wait for a call of the guest.
 */
export function unreadableDirectoryReason(
  user: FileUser | 'root',
  descriptors: readonly ProcessFd[],
): Refusal | undefined {
  if (user === 'root') return undefined;
  const found = openDirectories(descriptors).find(
    ({ fd }) => (fd.mode & constants.S_IRUSR) === 0 && (fd.flags & O_PATH) === 0,
  );
  return found && refusal('file-access-denied', { file: `the open directory ${found.fd.link}` });
}

/**
 * Returns the standard streams ("pid:fd") whose files cannot be reopened by their original names on any node.
 */
export function findRenamedStreams(descriptors: readonly ProcessFd[]): ReadonlySet<string> {
  const streams = descriptors.filter(
    (item) => item.fd.fd <= LAST_STDIO_FD && isRegular(item.fd) && isRenamed(item),
  );
  return new Set(streams.map(descriptorKey));
}

/**
 * Returns the descriptors ("pid:fd") whose files `user` could not reopen by name with the
 * same access mode.
 */
export async function findRestrictedFiles(
  files: Pick<UserFiles, 'find'>,
  user: FileUser | 'root',
  descriptors: readonly ProcessFd[],
): Promise<ReadonlySet<string>> {
  const named = descriptors.filter(
    ({ fd }) => isRegular(fd) && REGULAR_PATH_PATTERN.test(fd.link) && fd.linkCount > 0,
  );
  if (user === 'root' || named.length === 0) return new Set(named.filter(isRenamed).map(descriptorKey));
  const found = await files.find(
    user,
    '',
    named.map(({ fd }) => fd.link),
  );
  const isRestricted = ({ fd }: ProcessFd, index: number): boolean => {
    const file = found[index];
    if (file?.uid === user.uid) return false; // the owner can chmod the file
    const direction = directionOf(fd);
    return !(
      (direction === 'out' || file?.mayRead === true) &&
      (direction === 'in' || file?.mayWrite === true)
    );
  };
  return new Set(named.filter(isRestricted).map(descriptorKey));
}
