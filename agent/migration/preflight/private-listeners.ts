// Finds the Unix sockets on which a process tree listens only for its own processes, as Python's
// multiprocessing does. Such private listeners migrate with the tree. An outside process that knew the path
// could no longer connect afterwards. Part of the preflight on the source node.
import { idsOf, type FileUser } from '../../platform/linux/proc/credentials';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import type { UnixSockets } from '../../platform/linux/sockets';
import type { ProcessFd } from '../../platform/native/channel';
import type { UserFiles } from '../../platform/native/user-files';
import { isSocket } from './plan-descriptors';

// A process may create a directory and then daemonize, so the directory must be provably newer than the tree's
// root process. The kernel rounds the start time down to a clock tick, and Date.now() to a millisecond.
const START_TIME_ERROR_MS = TICK_MS + 1;

/**
 * Returns the paths of the tree's private listeners, by inode. A listener is private if only the tree's user
 * can access the socket's directory, and the tree created the directory, judging by the directory's birth
 * time. Rejects if a file system does not respond.
 *
 * @param all the result of `findReachableListeners`
 * @param startTimeMs the time at which the tree started, if not the start of the process `root`
 */
export async function findPrivateListeners(
  files: Pick<UserFiles, 'privateSince'>,
  root: NodeProcess,
  user: FileUser | 'root',
  all: ReadonlyMap<number, string>,
  startTimeMs?: number,
): Promise<ReadonlyMap<number, string>> {
  if (all.size === 0) return all;
  const { uid, gid } = idsOf(user);
  const process = { outerPid: root.outerPid, startTicks: root.stat.startTicks, uid };
  const privateSinceMs = await files.privateSince({ process, gid }, [...all.values()]);
  const uptimeMs = readUptimeMs(); // read first, so that a delay can only make the start time later
  const sinceMs = startTimeMs ?? Date.now() - uptimeMs + root.stat.startTicks * TICK_MS;
  return new Map([...all].filter((_, index) => (privateSinceMs[index] ?? 0) > sinceMs + START_TIME_ERROR_MS));
}

/**
 * Returns the paths of the tree's listeners whose files are neither deleted nor replaced, by inode. A migration
 * binds each path again, and so would take a replaced path from its new owner. On a remote node, all of these
 * listeners are private, because no other process on that node looks for them.
 * Rejects if a file system does not respond.
 *
 * @param root the tree's root directory
 */
export async function findReachableListeners(
  files: Pick<UserFiles, 'find'>,
  root: string,
  user: FileUser | 'root',
  descriptors: readonly ProcessFd[],
  sockets: UnixSockets,
): Promise<ReadonlyMap<number, string>> {
  const all = findListeners(descriptors, sockets);
  const found = all.size === 0 ? [] : await files.find(user, root, [...all.values()]);
  return new Map(
    [...all].filter(([inode], index) => isSameInode(found[index]?.inode, sockets.get(inode)?.fileInode)),
  );
}

// A number above 2^53 has lost its low bits, and cannot be compared.
function isSameInode(inode: number | undefined, lowBits = 0): boolean {
  return inode !== undefined && (!Number.isSafeInteger(inode) || inode % 2 ** 32 === lowBits);
}

/** Returns the paths of all listening Unix sockets of the tree, by inode, except for abstract sockets. */
export function findListeners(
  descriptors: readonly ProcessFd[],
  sockets: UnixSockets,
): ReadonlyMap<number, string> {
  return new Map(
    descriptors.flatMap(({ fd }): [number, string][] => {
      const socket = isSocket(fd) ? sockets.get(fd.inode) : undefined;
      return socket?.isListening === true && socket.path.startsWith('/') ? [[fd.inode, socket.path]] : [];
    }),
  );
}
