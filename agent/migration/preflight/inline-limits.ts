// Decides how much of a preflight the agent's main thread does itself. Each function throws
// `TooLargeForMainThread` on the main thread, after which large-trees.ts repeats the preflight in a worker
// thread. The limits keep the main thread's work at some ten milliseconds, and spare ordinary trees the worker.
import { assertFitsMainThread, mainThreadLimit } from '../../platform/daemon/worker-jobs';
import { lastMountTableBytes, readProcLink, type ProcFd } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';

const MAX_PROCESSES = 64;
const MAX_THREADS = 512;
// In a user namespace, each thread can give itself 65,536 groups, all of which its status file lists.
const MAX_THREADS_IN_USER_NAMESPACE = 8;
const MAX_TEXT_BYTES = 1 << 20; // of the descriptors, and of the mappings
const MAX_MOUNT_TABLE_BYTES = 512 << 10;
const DESCRIPTOR_OVERHEAD_BYTES = 512;

/** Checks the sizes that are known before anything is read. */
export function limitProcesses(processes: readonly NodeProcess[]): void {
  assertFitsMainThread(processes.length, MAX_PROCESSES);
  const threads = processes.reduce((sum, { stat }) => sum + stat.threads, 0);
  assertFitsMainThread(threads, MAX_THREADS);
  if (threads > MAX_THREADS_IN_USER_NAMESPACE && processes.some(isInOtherUserNamespace))
    assertFitsMainThread(threads, MAX_THREADS_IN_USER_NAMESPACE);
}

function isInOtherUserNamespace({ outerPid }: NodeProcess): boolean {
  const own = readProcLink('self', 'ns/user');
  return (readProcLink(outerPid, 'ns/user') ?? own) !== own;
}

/** Checks the descriptors, and the mount table in which the preflight looks them up. */
export function limitDescriptors(open: readonly (readonly ProcFd[])[]): void {
  const bytes = open.flat().reduce((sum, { link }) => sum + DESCRIPTOR_OVERHEAD_BYTES + link.length, 0);
  assertFitsMainThread(bytes, MAX_TEXT_BYTES);
  assertFitsMainThread(lastMountTableBytes(), MAX_MOUNT_TABLE_BYTES);
}

/** Returns the limit on the total size of a tree's maps files. */
export function maxMapsBytes(): number {
  return mainThreadLimit(MAX_TEXT_BYTES);
}
