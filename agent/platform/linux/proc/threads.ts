// What /proc knows of single threads; part of proc.ts. A vanished thread reads as undefined.
import { readFileSync } from 'node:fs';
import { attempt, listTasks, type ProcStat } from './proc';
import { readProcFile } from './read-text';

/**
 * What the scheduler counted for a thread: nanoseconds on a CPU and waiting for one, and how often it was
 * given one.
 */
export interface ThreadTimes {
  readonly tid: number;
  readonly cpuNs: number;
  readonly waitNs: number;
  readonly runs: number;
}

/** The threads of a process (sched-stats.rst); empty when it has ended or the kernel does not count. */
export function readRunTimes(stat: ProcStat): ThreadTimes[] {
  const tids = stat.threads > 1 ? listTasks(stat.pid) : [stat.pid];
  return tids.map((tid) => readThreadTimes(stat.pid, tid)).filter((times) => times !== undefined);
}

export function readThreadTimes(pid: number, tid: number): ThreadTimes | undefined {
  return attempt(() => parseThreadTimes(tid, readProcFile(`/proc/${pid}/task/${tid}/schedstat`)));
}

/** The text of a schedstat file. */
export function parseThreadTimes(tid: number, text: string): ThreadTimes {
  const [cpuNs = 0, waitNs = 0, runs = 0] = text.split(' ').map(Number);
  return { tid, cpuNs, waitNs, runs };
}

/**
 * Signals of a thread as masks, signal 1 lowest; `pending`: for it or its process. `innerTid`: its number in
 * its own PID namespace.
 */
export function readSignals(
  pid: number,
  tid: number,
): { innerTid: number; pending: bigint; blocked: bigint; caught: bigint } | undefined {
  return attempt(() => {
    const text = readProcFile(`/proc/${pid}/task/${tid}/status`);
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
 * Bytes a process has read and written so far, in files, pipes and sockets alike; undefined when it has
 * ended.
 */
export function readIoBytes(pid: number): number | undefined {
  const text = attempt(() => readProcFile(`/proc/${pid}/io`));
  return text === undefined
    ? undefined
    : Number(/^rchar: (\d+)/m.exec(text)?.[1] ?? 0) + Number(/^wchar: (\d+)/m.exec(text)?.[1] ?? 0);
}

/** A system call that a thread is in, its six arguments, and where its stack and its program are. */
export interface ThreadSyscall {
  readonly number: number;
  readonly args: readonly bigint[];
}

const OFF_CPU_TRIES = 200;
const SLEEP_CELL = new Int32Array(new SharedArrayBuffer(4)); // waited at for 1 ms

/**
 * The system call that a frozen thread is in; undefined when it is in none. The kernel counts a thread as
 * frozen a moment before it leaves its CPU, and does not tell the call until then. On a busy machine that
 * takes milliseconds, in which it needs the CPU that we would look with. `looks`: at most; 1 for one that runs.
 */
export function readThreadSyscall(
  pid: number,
  tid: number,
  maxAttempts = OFF_CPU_TRIES,
): ThreadSyscall | undefined {
  const readSyscallFile = (): string =>
    attempt(() => readFileSync(`/proc/${pid}/task/${tid}/syscall`, 'latin1')) ?? '';
  let text = readSyscallFile();
  for (let tries = 1; text.startsWith('running') && tries < maxAttempts; tries++) {
    Atomics.wait(SLEEP_CELL, 0, 0, 1);
    text = readSyscallFile();
  }
  const [number = '', ...args] = text.trim().split(' ');
  return /^\d+$/.test(number) ? { number: Number(number), args: args.map(BigInt) } : undefined;
}
