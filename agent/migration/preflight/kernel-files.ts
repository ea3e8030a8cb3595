// Preflight checks for descriptors that refer to something that CRIU cannot find again: the targets of an
// epoll instance, the files of inotify watches, files that exist only in this node's kernel, the message
// boundaries in a pipe, the process of a pidfd, and kinds of files that CRIU would restore wrongly.
import { constants } from 'node:fs';
import { refusal, type Refusal } from '../../../proto/errors';
import { O_PATH } from '../../platform/linux/open-flags';
import { listTasks, MAX_WATCHED, readStat, type Mount, type ProcFd } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { ProcessFd } from '../../platform/native/channel';
import { descriptorKey, directionOf, isPipe } from './plan-descriptors';
import { openDirectories } from './safe-points';

const EPOLL_LINK = 'anon_inode:[eventpoll]';
const INOTIFY_LINK = /^anon_inode:\[?inotify\]?$/;
const TMPFILE_FLAG = 0o20000000; // __O_TMPFILE in asm-generic/fcntl.h
const GROUP_AND_OTHER_PERMISSIONS = 0o077;
const CGROUP_TYPE = /^cgroup2?$/;
// These file systems cannot open a file by its handle, or are not served to other nodes.
const UNWATCHABLE_TYPE = /^(overlay|proc|sysfs|cgroup2?|devpts|devtmpfs)$/;

/**
 * Returns the first reason why one of the descriptors could not be restored.
 *
 * @param mounts the mounts of the tree's mount namespace
 */
export function kernelFilesReason(
  processes: readonly NodeProcess[],
  descriptors: readonly ProcessFd[],
  mounts: ReadonlyMap<number, Mount>,
): Refusal | undefined {
  const byPid = new Map(processes.map((process) => [process.pid, process]));
  return (
    epollReason(byPid, descriptors) ??
    watchReason(descriptors, mounts) ??
    nodeFileReason(byPid, descriptors, mounts) ??
    packetPipeReason(descriptors) ??
    dnotifyReason(descriptors) ??
    pidfdReason(processes, descriptors) ??
    unsupportedFileReason(descriptors)
  );
}

// The process may also be a thread, or a zombie child, neither of which is in `processes`.
function pidfdReason(
  processes: readonly NodeProcess[],
  descriptors: readonly ProcessFd[],
): Refusal | undefined {
  const members = new Set(processes.map(({ outerPid }) => outerPid));
  let threads: Set<number> | undefined;
  const isOutside = (target: number): boolean => {
    const parent = members.has(target) ? undefined : readStat(target)?.ppid;
    if (parent === undefined || members.has(parent)) return false;
    threads ??= new Set(processes.flatMap(({ outerPid }) => listTasks(outerPid)));
    return !threads.has(target);
  };
  const found = descriptors.find(({ fd: { targetPid = -1 } }) => targetPid > 0 && isOutside(targetPid));
  return found && refusal('pidfd-of-other-process', { pid: found.pid, fd: found.fd.fd });
}

function unsupportedFileReason(descriptors: readonly ProcessFd[]): Refusal | undefined {
  for (const { pid, fd } of descriptors) {
    const link = describeUnsupportedFile(fd);
    if (link !== undefined) return refusal('unsupported-kernel-object', { pid, fd: fd.fd, link });
  }
  return undefined;
}

function describeUnsupportedFile(fd: ProcFd): string | undefined {
  if (fd.isSemaphore === true) return 'an eventfd in semaphore mode';
  if (fd.isCountLarge === true) return 'an eventfd with a count of 2^32 or more';
  if (fd.isAttributed === true) return 'a deleted file with extended attributes';
  // The copy of an unnamed file cannot be linked. The kernel does not show whether a program may link such a
  // file, but a write-only file has no other use.
  if (isUnnamedTmpfile(fd) && directionOf(fd) === 'out') return 'a file from O_TMPFILE that has no name yet';
  const isSocketFile = (fd.mode & constants.S_IFMT) === constants.S_IFSOCK && fd.link.startsWith('/');
  return isSocketFile ? `the socket file ${fd.link}` : undefined;
}

function isUnnamedTmpfile({ flags, linkCount }: ProcFd): boolean {
  return (flags & TMPFILE_FLAG) !== 0 && linkCount === 0;
}

/**
 * Returns a refusal if the tree probably intends to link a file from O_TMPFILE, which fails after a migration.
 * The kernel does not show the O_EXCL flag that forbids the link. However, permissions for other users are useful
 * only once the file has a name, and tmpfile(3) and Python's TemporaryFile grant none.
 */
export function pendingLinkReason(descriptors: readonly ProcessFd[]): Refusal | undefined {
  const found = descriptors.find(
    ({ fd }) => isUnnamedTmpfile(fd) && (fd.mode & GROUP_AND_OTHER_PERMISSIONS) !== 0,
  );
  return found && refusal('tmpfile-not-linked', { pid: found.pid, fd: found.fd.fd });
}

function packetPipeReason(descriptors: readonly ProcessFd[]): Refusal | undefined {
  const found = descriptors.find(({ fd }) => isPipe(fd) && (fd.flags & constants.O_DIRECT) !== 0);
  return found && refusal('pipe-in-packet-mode', { pid: found.pid, fd: found.fd.fd });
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
  const openInodes = new Set(descriptors.map(({ pid, fd }) => `${pid}:${fd.inode}`));
  const found = epolls.find(({ pid, fd }) => {
    const { parentOuterPid = 0 } = byPid.get(pid) ?? {};
    const parent = pids.get(parentOuterPid) ?? Infinity;
    if (parent < pid && keys.has(descriptorKey({ pid: parent, fd }))) return false;
    const { watched = [] } = fd;
    return watched.length >= MAX_WATCHED || watched.some((inode) => !openInodes.has(`${pid}:${inode}`));
  });
  return found && refusal('inherited-epoll', { pid: found.pid, fd: found.fd.fd });
}

// CRIU would drop a dnotify watch without a warning.
function dnotifyReason(descriptors: readonly ProcessFd[]): Refusal | undefined {
  const found = openDirectories(descriptors).find(({ fd: { watched = [] } }) => watched.length > 0);
  return found && refusal('uses-dnotify', { pid: found.pid, fd: found.fd.fd, path: found.fd.link });
}

function watchReason(
  descriptors: readonly ProcessFd[],
  mounts: ReadonlyMap<number, Mount>,
): Refusal | undefined {
  const watchers = descriptors.filter(isInotifyInstance);
  if (watchers.length === 0) return undefined;
  const unwatchable = [...mounts.values()].filter(({ type }) => UNWATCHABLE_TYPE.test(type));
  const byDevice = new Map(unwatchable.reverse().map((mount) => [kernelDevice(mount), mount]));
  for (const { pid, fd } of watchers) {
    const { watched = [] } = fd;
    if (fd.size > 0) return refusal('unread-inotify-events', { pid });
    if (watched.length >= MAX_WATCHED)
      return refusal('too-many-watched-file-systems', { pid, fd: fd.fd, limit: MAX_WATCHED - 1 });
    const mount = byDevice.get(watched.find((device) => byDevice.has(device)) ?? -1);
    if (mount !== undefined)
      return refusal('inotify-watch-unsupported', { pid, fd: fd.fd, type: mount.type, path: mount.path });
  }
  return undefined;
}

/** Converts `MAJOR:MINOR` to the kernel's internal format, which has a minor number of 20 bits. */
export function kernelDevice({ device }: Pick<Mount, 'device'>): number {
  const [major = 0, minor = 0] = device.split(':').map(Number);
  return major * 2 ** 20 + minor;
}

/**
 * Refuses the kernel's files that must not be reopened by path. A file in a cgroup file system, or in the /proc
 * directory of a process outside the tree, is either missing on the target or describes something else there. A
 * descriptor of /proc/PID/mem is bound to the address space at the time of the open. A reopened one could write to
 * a later, privileged program with that PID (CVE-2012-0056).
 */
export function nodeFileReason(
  treePids: { has(pid: number): boolean },
  descriptors: readonly ProcessFd[],
  mounts: ReadonlyMap<number, Mount>,
): Refusal | undefined {
  const found = descriptors.find(({ fd }) => {
    const { type = '', root = '' } = mounts.get(fd.mountId) ?? {};
    if (CGROUP_TYPE.test(type)) return true;
    if (type !== 'proc') return false;
    if (isProcHandle(fd, root)) return false;
    if (!fd.link.startsWith('/proc/') || /\/mem( \(deleted\))?$/.test(fd.link)) return true;
    const [, subject] = (root === '/' && /^\/proc\/(\d+)(\/|$)/.exec(fd.link)) || [];
    return subject !== undefined && !treePids.has(Number(subject));
  });
  return found && refusal('kernel-file-open', { pid: found.pid, fd: found.fd.fd, path: found.fd.link });
}

// An O_PATH descriptor of /proc itself, as bwrap holds one, has no position and names no process.
function isProcHandle({ link, flags }: ProcFd, mountRoot: string): boolean {
  return link === '/proc' && mountRoot === '/' && (flags & O_PATH) !== 0;
}

/** Returns whether the descriptor was created by inotify_init(2). */
export function isInotifyInstance({ fd }: ProcessFd): boolean {
  return INOTIFY_LINK.test(fd.link);
}
