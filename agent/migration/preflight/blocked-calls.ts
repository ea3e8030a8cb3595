// Preflight checks of the system calls in which the threads of a process tree are blocked. The checks read one
// file of /proc for each thread, and therefore cover a limited number of threads.
import { listTasks, readProcLink } from '../../platform/linux/proc/proc';
import { readThreadSyscall, type ThreadSyscall } from '../../platform/linux/proc/threads';
import type { NodeProcess } from '../../platform/linux/process-table';

const MAX_THREADS_CHECKED = 128;

// System call numbers from the kernel's arch/x86/entry/syscalls/syscall_64.tbl.
const FLOCK_CALL = 73;
const SEMAPHORE_CALLS = new Set([65, 220]); // semop, semtimedop
const STAT_CALLS = new Set([4, 5, 6, 262, 332]); // stat, fstat, lstat, newfstatat, statx
const OPEN_CALLS = new Set([2, 257, 437]); // open, openat, openat2
// epoll_wait, epoll_pwait, epoll_pwait2 and rt_sigtimedwait
const FAIL_AFTER_THAW = new Set([232, 281, 441, 128, ...SEMAPHORE_CALLS]);

function blockedThreads(processes: readonly NodeProcess[]): (ThreadSyscall & { process: NodeProcess })[] {
  const threads: { process: NodeProcess; tid: number }[] = [];
  for (const process of processes) {
    if (threads.length >= MAX_THREADS_CHECKED) break;
    const tids = process.stat.threads > 1 ? listTasks(process.outerPid) : [process.outerPid];
    for (const tid of tids.slice(0, MAX_THREADS_CHECKED - threads.length)) threads.push({ process, tid });
  }
  return threads.flatMap(({ process, tid }) => {
    const call = readThreadSyscall(process.outerPid, tid);
    return call === undefined ? [] : [{ ...call, process }];
  });
}

/** Returns the paths of the files and directories on which a thread is blocked in flock(2). */
export function pathsBeingLocked(processes: readonly NodeProcess[]): Set<string> {
  const paths = blockedThreads(processes)
    .filter(({ number }) => number === FLOCK_CALL)
    .flatMap(
      ({ args: [fd = 0n], process }) => readProcLink(process.outerPid, `fd/${BigInt.asIntN(32, fd)}`) ?? [],
    );
  return new Set(paths);
}

/** Returns whether a thread waits for a System V semaphore. */
export function waitsForSemaphore(processes: readonly NodeProcess[]): boolean {
  return blockedThreads(processes).some(({ number }) => SEMAPHORE_CALLS.has(number));
}

/**
 * Returns whether a frozen tree should run a little further, because a thread is opening a file or has just asked
 * for a file's status. Programs often call stat, open and fstat in turn, and compare the device numbers, which a
 * migration would change.
 * False if the thaw would make another thread's wait fail with EINTR.
 */
export function mayCompareDevices(processes: readonly NodeProcess[]): boolean {
  if (processes.reduce((sum, { stat }) => sum + stat.threads, 0) > MAX_THREADS_CHECKED) return false;
  const calls = blockedThreads(processes).map(({ number }) => number);
  return (
    calls.some((call) => STAT_CALLS.has(call) || OPEN_CALLS.has(call)) &&
    !calls.some((call) => FAIL_AFTER_THAW.has(call))
  );
}
