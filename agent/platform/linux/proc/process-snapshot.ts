// Reads the /proc files that describe the credentials and limits of a process. For remote exec, the agent
// uses this snapshot to start a program on another node with the same settings as the requesting process.
import { join } from 'node:path';
import { readLockedFile, readStatusFile } from './exec-locked-entries';
import { attempt, readLoginUid, readProcLink } from './proc';
import { pinProcInode, readProcInode } from './process-ref';
import { readProcFile } from './read-text';

/** The raw texts of files in /proc/PID. `cwd` is the unmodified link target, and can end in " (deleted)". */
export interface ProcessSnapshot {
  readonly stat: string;
  readonly limits: string;
  readonly oomScoreAdj: string;
  readonly cwd: string;
  /** Whether the main thread has SCHED_RESET_ON_FORK. Undefined before `loadSchedulingPolicy`. */
  readonly resetsOnFork?: boolean | undefined;
  /** Undefined if the kernel has no login UIDs. */
  readonly loginUid?: number | undefined;
  /**
   * Read last. If the status shows that the process still has only its user's credentials, the same was true
   * when the other files were read.
   */
  readonly status: string;
}

let resetsOnFork: ((pid: number) => boolean) | undefined;

/** Loads the addon that reads SCHED_RESET_ON_FORK. A root agent must call this function before any snapshot. */
export function loadSchedulingPolicy(nativeDirectory: string): void {
  const addon = { exports: {} };
  process.dlopen(addon, join(nativeDirectory, 'krg-scheduling-policy.node'));
  resetsOnFork = addon.exports as typeof resetsOnFork;
}

/**
 * Returns a thread's stat, and whether the thread has SCHED_RESET_ON_FORK. A user can set the flag but not clear it, so
 * the flag is read after the priority. It is also read before, because an execve(2) can replace the thread.
 */
export function readScheduling(
  pid: number,
  tid = pid,
): Pick<ProcessSnapshot, 'stat' | 'resetsOnFork'> | undefined {
  const hadFlag = resetsOnFork?.(tid);
  const stat = readLockedFile(pid, tid === pid ? 'stat' : `task/${tid}/stat`);
  return stat === undefined ? undefined : { stat, resetsOnFork: hadFlag === true || resetsOnFork?.(tid) };
}

/**
 * Returns undefined if the process has exited, or is in another user namespace than the agent. A new user
 * namespace resets the bounding set, so the status of such a process shows privileges that the process lacks.
 */
export function readProcessSnapshot(pid: number): ProcessSnapshot | undefined {
  const unpin = pinProcInode(pid);
  try {
    const [inode, snapshot] = [readProcInode(pid), readFiles(pid)];
    // Otherwise the user namespace could be that of a later holder of the PID.
    return readProcInode(pid) === inode ? snapshot : undefined;
  } finally {
    unpin();
  }
}

function readFiles(pid: number): ProcessSnapshot | undefined {
  const read = (name: string): string => readProcFile(`/proc/${pid}/${name}`);
  const scheduling = readScheduling(pid);
  if (scheduling === undefined) return undefined;
  const snapshot = attempt(() => ({
    ...scheduling,
    limits: read('limits'),
    oomScoreAdj: read('oom_score_adj').trim(),
    cwd: readProcLink(pid, 'cwd') ?? '/',
    loginUid: readLoginUid(pid),
    status: readStatusFile(`/proc/${pid}`),
  }));
  // Checked last, because a process cannot return to the agent's user namespace.
  return readProcLink(pid, 'ns/user') === readProcLink('self', 'ns/user') ? snapshot : undefined;
}
