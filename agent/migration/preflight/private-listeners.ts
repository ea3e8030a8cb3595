// Unix sockets on which a unit listens for its own members, as Python's multiprocessing does: they go along. Whoever
// else knows their names would find nobody there.
import type { NodeProcess } from '../../platform/linux/process-table';
import { readUptimeMs, TICK_MS } from '../../platform/linux/proc/proc';
import type { UnixSockets } from '../../platform/linux/sockets';
import type { ProcessFd } from '../../platform/native/channel';
import type { UserFiles } from '../../platform/native/user-files';
import { isSocket } from './plan-descriptors';

const DAEMONIZE_WINDOW_MS = 50; // within which one has made its directory and forked into the background

/**
 * Their paths by inode: sockets in a directory that is open to their user alone and that the unit has made itself.
 * Rejects when a file system does not answer.
 */
export async function findPrivateListeners(
  files: Pick<UserFiles, 'privateSince'>,
  root: NodeProcess,
  descriptors: readonly ProcessFd[],
  sockets: UnixSockets,
): Promise<ReadonlyMap<number, string>> {
  const all = findListeners(descriptors, sockets);
  if (all.size === 0) return all;
  const privateSinceMs = await files.privateSince(root.outerPid, [...all.values()]);
  const startTimeMs = Date.now() - readUptimeMs() + root.stat.startTicks * TICK_MS;
  return new Map(
    [...all].filter((_, index) => (privateSinceMs[index] ?? 0) > startTimeMs + DAEMONIZE_WINDOW_MS),
  );
}

/** All sockets with a path on which the unit listens. Where it is away from home nobody else looks for them. */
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
