// Reads the per-thread files of /proc for the agent: CPU times, signal masks and the current system call. The
// functions that read one thread return undefined if the thread has exited.
import { setTimeout as pause } from 'node:timers/promises';
import { TimeSlice } from '../../daemon/time-slice';
import { readLockedFile, readStatusFile } from './exec-locked-entries';
import { attempt, listTasks, parseStat, PF_EXITING, readStat, type ProcStat } from './proc';
import { readProcFile } from './read-text';

/**
 * Reads the stat of one thread. Never use `readStat` for a thread other than the main thread: /proc/TID/stat sums up
 * all threads, so a loop over the threads would take quadratic time.
 */
export function readThreadStat(pid: number, tid: number): ProcStat | undefined {
  if (tid === pid) return readStat(pid);
  const text = readLockedFile(pid, `task/${tid}/stat`);
  return text === undefined ? undefined : parseStat(text);
}

/** Returns a thread of a process that is not exiting, preferably the main thread. */
export function findLiveThread(pid: number): number | undefined {
  const isLive = (tid: number): boolean =>
    ((readThreadStat(pid, tid)?.flags ?? PF_EXITING) & PF_EXITING) === 0;
  return isLive(pid) ? pid : listTasks(pid).find(isLive);
}

/**
 * The kernel's scheduler statistics for a thread: nanoseconds spent running and waiting for a CPU, and the
 * number of times that the thread was scheduled.
 */
export interface ThreadTimes {
  readonly tid: number;
  readonly cpuNs: number;
  readonly waitNs: number;
  readonly runs: number;
}

/**
 * Returns the statistics of each thread of a process (see the kernel's sched-stats.rst). The result is empty
 * if the process has exited or the kernel keeps no statistics.
 */
export function readAllThreadTimes(stat: ProcStat): ThreadTimes[] {
  const tids = stat.threads > 1 ? listTasks(stat.pid) : [stat.pid];
  return tids.map((tid) => readThreadTimes(stat.pid, tid)).filter((times) => times !== undefined);
}

export function readThreadTimes(pid: number, tid: number): ThreadTimes | undefined {
  return attempt(() => parseThreadTimes(tid, readProcFile(`/proc/${pid}/task/${tid}/schedstat`)));
}

/** Returns how often a thread has gone to sleep, or -1 if the thread has exited. */
export function readVoluntarySwitches(pid: number, tid: number): number {
  const text = attempt(() => readStatusFile(`/proc/${pid}/task/${tid}`)) ?? '';
  return Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(text)?.[1] ?? -1);
}

/** Parses the text of a schedstat file. */
export function parseThreadTimes(tid: number, text: string): ThreadTimes {
  const [cpuNs = 0, waitNs = 0, runs = 0] = text.split(' ').map(Number);
  return { tid, cpuNs, waitNs, runs };
}

/**
 * Returns the signal masks of a thread, with signal 1 as bit 0. `pending` covers both the thread and its
 * process. `innerTid` is the thread's ID in its own PID namespace.
 */
export function readSignals(
  pid: number,
  tid: number,
): { innerTid: number; pending: bigint; blocked: bigint; caught: bigint } | undefined {
  return attempt(() => {
    const text = readStatusFile(`/proc/${pid}/task/${tid}`);
    const mask = (name: string): bigint =>
      BigInt(`0x${new RegExp(`^${name}:\\s*(\\w+)`, 'm').exec(text)?.[1] ?? '0'}`);
    return {
      innerTid: Number(/^NSpid:.*?(\d+)$/m.exec(text)?.[1] ?? tid),
      pending: mask('SigPnd') | mask('ShdPnd'),
      blocked: mask('SigBlk'),
      caught: mask('SigCgt'),
    };
  });
}

/**
 * Returns the total bytes that a process has read and written through files, pipes and sockets, or undefined
 * if the process has exited.
 */
export function readIoBytes(pid: number): number | undefined {
  const text = readLockedFile(pid, 'io');
  return text === undefined
    ? undefined
    : Number(/^rchar: (\d+)/m.exec(text)?.[1] ?? 0) + Number(/^wchar: (\d+)/m.exec(text)?.[1] ?? 0);
}

/**
 * The system call in which a thread is blocked. `args` has the six arguments, followed by the stack pointer
 * and the instruction pointer.
 */
export interface ThreadSyscall {
  readonly number: number;
  readonly args: readonly bigint[];
}

/** Returns the system call in which a thread is blocked, or undefined if there is none. */
export function readThreadSyscall(pid: number, tid: number): ThreadSyscall | undefined {
  return parseSyscall(readSyscallFile(pid, tid));
}

function readSyscallFile(pid: number, tid: number): string {
  return readLockedFile(pid, `task/${tid}/syscall`) ?? '';
}

function parseSyscall(text: string): ThreadSyscall | undefined {
  const [number = '', ...args] = text.trim().split(' ');
  return /^\d+$/.test(number) ? { number: Number(number), args: args.map(BigInt) } : undefined;
}

const MAX_RETRIES_PER_TREE = 5000;

/**
 * Reads the system calls of one frozen tree's threads, without blocking the event loop.
 *
 * The kernel counts a thread as frozen shortly before the thread leaves its CPU, and reports "running" until
 * then. On a busy machine this lasts milliseconds, so the reader retries once per millisecond. A hostile tree
 * can keep any number of threads running, so all threads share one limit on the retries.
 */
export class FrozenSyscallReader {
  private readonly timeSlice = new TimeSlice();

  constructor(private retriesLeft = MAX_RETRIES_PER_TREE) {}

  /**
   * Resolves with the system call in which a thread is blocked, or with undefined if there is none.
   *
   * @throws if the thread is still running after the last retry
   */
  async read(pid: number, tid: number): Promise<ThreadSyscall | undefined> {
    await this.timeSlice.yieldIfExpired();
    for (;;) {
      const text = readSyscallFile(pid, tid);
      if (!text.startsWith('running')) return parseSyscall(text);
      if (this.retriesLeft-- <= 0) throw new Error('a thread of the frozen process tree keeps running');
      await pause(1);
    }
  }
}
