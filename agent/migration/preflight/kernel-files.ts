// Preflight checks for descriptors that refer to something that CRIU cannot find again: the targets of an
// epoll instance, the files of inotify watches, and files that exist only in this node's kernel.
import { refusal, type Refusal } from '../../../proto/errors';
import {
  hasLink,
  readEpollTargets,
  readMounts,
  readWatchedDevices,
  type Mount,
} from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { ProcessFd } from '../../platform/native/channel';
import { descriptorKey } from './plan-descriptors';

const EPOLL_LINK = 'anon_inode:[eventpoll]';
const INOTIFY_LINK = /^anon_inode:\[?inotify\]?$/;
const CGROUP_TYPE = /^cgroup2?$/;
// These file systems cannot open a file by its handle, or are not served to other nodes.
const UNWATCHABLE_TYPE = /^(overlay|proc|sysfs|cgroup2?|devpts|devtmpfs)$/;

/**
 * Returns the first reason why one of the descriptors could not be restored.
 *
 * @param reference a process in the tree's mount namespace
 */
export function kernelFilesReason(
  processes: readonly NodeProcess[],
  descriptors: readonly ProcessFd[],
  reference: number | 'self',
): Refusal | undefined {
  const byPid = new Map(processes.map((process) => [process.pid, process]));
  const mounts = readMounts(reference);
  return (
    epollReason(byPid, descriptors) ??
    watchReason(byPid, descriptors, mounts) ??
    nodeFileReason(byPid, descriptors, mounts)
  );
}

// CRIU identifies the targets of an epoll instance through the descriptors of one process: the first holder in
// the tree during the dump, and the holder with the lowest PID during the restore. A later child therefore need
// not have the targets, as with a worker that was forked before its parent opened more connections.
function epollReason(
  byPid: ReadonlyMap<number, NodeProcess>,
  descriptors: readonly ProcessFd[],
): Refusal | undefined {
  const epolls = descriptors.filter(({ fd }) => fd.link === EPOLL_LINK);
  if (epolls.length === 0) return undefined;
  const keys = new Set(epolls.map(descriptorKey));
  const pids = new Map([...byPid.values()].map(({ pid, outerPid }) => [outerPid, pid]));
  const found = epolls.find(({ pid, fd }) => {
    const { outerPid = 0, parentOuterPid = 0 } = byPid.get(pid) ?? {};
    const parent = pids.get(parentOuterPid) ?? Infinity;
    if (parent < pid && keys.has(descriptorKey({ pid: parent, fd }))) return false;
    const own = descriptors.filter((other) => other.pid === pid);
    const missing = readEpollTargets(outerPid, fd.fd).find(
      (target) =>
        !own.some((other) => other.fd.fd === target.fd || other.fd.inode === target.inode) &&
        !hasLink(`/proc/${outerPid}/fd/${target.fd}`), // a running process may have just opened the target
    );
    // A running process may also have just closed the target.
    return missing !== undefined && readEpollTargets(outerPid, fd.fd).some(({ fd }) => fd === missing.fd);
  });
  return found && refusal('inherited-epoll', { pid: found.pid, fd: found.fd.fd });
}

function watchReason(
  byPid: ReadonlyMap<number, NodeProcess>,
  descriptors: readonly ProcessFd[],
  mounts: ReadonlyMap<number, Mount>,
): Refusal | undefined {
  for (const { pid, fd } of descriptors) {
    if (!INOTIFY_LINK.test(fd.link)) continue;
    if (fd.size > 0) return refusal('unread-inotify-events', { pid });
    const devices = readWatchedDevices(byPid.get(pid)?.outerPid ?? 0, fd.fd);
    const mount = [...mounts.values()].find(
      ({ device, type }) => devices.has(device) && UNWATCHABLE_TYPE.test(type),
    );
    if (mount !== undefined)
      return refusal('inotify-watch-unsupported', { pid, fd: fd.fd, type: mount.type, path: mount.path });
  }
  return undefined;
}

// A file in a cgroup file system, or in the /proc directory of a process outside the tree, is either missing on
// the target or describes something else there.
function nodeFileReason(
  byPid: ReadonlyMap<number, NodeProcess>,
  descriptors: readonly ProcessFd[],
  mounts: ReadonlyMap<number, Mount>,
): Refusal | undefined {
  const found = descriptors.find(({ fd }) => {
    const { type = '', root = '' } = mounts.get(fd.mountId) ?? {};
    if (CGROUP_TYPE.test(type)) return true;
    const [, subject] = (type === 'proc' && root === '/' && /^\/proc\/(\d+)(\/|$)/.exec(fd.link)) || [];
    return subject !== undefined && !byPid.has(Number(subject));
  });
  return found && refusal('kernel-file-open', { pid: found.pid, fd: found.fd.fd, path: found.fd.link });
}
