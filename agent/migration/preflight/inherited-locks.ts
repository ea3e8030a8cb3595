// A preflight check, on the source node, for POSIX locks that CRIU would drop. CRIU records the locks of an
// open file description only for the first process in which it finds the description.
import { refusal, type Refusal } from '../../../proto/errors';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { ProcessFd } from '../../platform/native/channel';
import type { UserFiles } from '../../platform/native/user-files';
import { fileKey } from './plan-descriptors';

const hasPosixLock = ({ fd }: ProcessFd): boolean => fd.locks.includes('POSIX');

/**
 * Refuses a POSIX lock on an open file description that the holder shares with another process of the tree,
 * unless the holder is the root or has passed the description on to all of those processes.
 *
 * @param processes the tree, starting with its root
 */
export async function inheritedLockReason(
  files: Pick<UserFiles, 'compare'>,
  processes: readonly NodeProcess[],
  descriptors: readonly ProcessFd[],
): Promise<Refusal | undefined> {
  const isAtRisk = (item: ProcessFd): boolean => hasPosixLock(item) && item.pid !== processes[0]?.pid;
  const lockedFiles = new Set(descriptors.filter(isAtRisk).map(({ fd }) => fileKey(fd)));
  if (lockedFiles.size === 0) return undefined;
  const byPid = new Map(processes.map((process) => [process.pid, process]));
  const candidates = descriptors.flatMap((item) => {
    const process = byPid.get(item.pid);
    return process !== undefined && lockedFiles.has(fileKey(item.fd)) ? [{ ...item, process }] : [];
  });
  const [firstIndexes = []] = await files.compare([
    candidates.map(({ process, fd }) => ({ outerPid: process.outerPid, fd: fd.fd })),
  ]);
  const descriptions = new Map<number | undefined, typeof candidates>();
  for (const [index, item] of candidates.entries()) {
    const sharers = descriptions.get(firstIndexes[index]) ?? [];
    sharers.push(item);
    descriptions.set(firstIndexes[index], sharers);
  }
  for (const sharers of descriptions.values()) {
    const outerPids = new Set(sharers.map(({ process }) => process.outerPid));
    const origins = new Set(
      sharers.filter(({ process }) => !outerPids.has(process.parentOuterPid)).map(({ pid }) => pid),
    );
    const lost = sharers.find((item) => isAtRisk(item) && (origins.size > 1 || !origins.has(item.pid)));
    if (lost !== undefined) return refusal('lock-cannot-migrate', { pid: lost.pid, path: lost.fd.link });
  }
  return undefined;
}
