// Preserves the blocking system calls of a process tree's threads across a migration. Without this module,
// timed waits would fail with EINTR after a CRIU dump. The source node records each thread's call while the
// tree is frozen, and patches the images after the dump so that the call restarts with the remaining time.
import { rewriteRegisters } from '../../platform/criu/image-registers';
import {
  coreOf,
  interruptionOf,
  replaceCore,
  withJobControlRepaired,
  withSignalsAssigned,
} from '../../platform/criu/image-signals';
import {
  hasSocketTimeout,
  registersToResumeSyscall,
  syscallToReissue,
  withRestartMark,
  type FrozenThread,
} from '../../platform/criu/syscall-restart';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { clocksOf } from '../../platform/linux/proc/clocks';
import { listTasks, readProcLink } from '../../platform/linux/proc/proc';
import {
  FrozenSyscallReader,
  readThreadSyscall,
  readSignals,
  readThreadTimes,
  readVoluntarySwitches,
  type ThreadSyscall,
} from '../../platform/linux/proc/threads';
import type { SleepTimes } from '../../platform/linux/sleep-times';
import type { UserFiles } from '../../platform/native/user-files';
import type { ProcessRef } from '../../platform/linux/proc/process-ref';
import { toBits64, type ReissuedCall } from '../../platform/wire/control';
import { repairCalls } from './cut-calls';

const NANOSLEEP = 35;
const CLOCK_NANOSLEEP = 230;
const RESUME_WAITS_TIMEOUT_MS = 20_000; // for all processes together
const MAX_THREADS_CHECKED = 64;

/** A thread of the frozen process `outerPid`, and the system call in which the thread was blocked. */
export interface ThreadWait extends FrozenThread {
  readonly outerPid: number;
  readonly tid: number;
  readonly call: ThreadSyscall | undefined;
  /** The mask of blocked signals, with signal 1 as the lowest bit. */
  readonly blocked: bigint;
}

/** Notes which threads are still in the sleep of the last sample. Call just before each freeze. */
export async function confirmSleeps(sleepTimes: SleepTimes, outerPids: readonly number[]): Promise<void> {
  const timeSlice = new TimeSlice();
  for (const outerPid of outerPids)
    for (const tid of listTasks(outerPid)) {
      await timeSlice.yieldIfExpired();
      const switches = readVoluntarySwitches(outerPid, tid);
      const times = readThreadTimes(outerPid, tid);
      if (times !== undefined) sleepTimes.confirm(times, switches);
    }
}

/**
 * Records each thread's current system call before a brief thaw. After the thaw, the kernel reports only
 * restart_syscall, and not the original call.
 */
export async function recordInterruptedWaits(
  sleepTimes: SleepTimes,
  outerPids: readonly number[],
): Promise<void> {
  const reader = new FrozenSyscallReader();
  const nowMs = performance.now();
  for (const outerPid of outerPids)
    for (const tid of listTasks(outerPid)) {
      const { call, restartedSyscall, asleepMs } = await readWait(reader, sleepTimes, outerPid, tid, nowMs);
      if (call === undefined) continue;
      const number = restartedSyscall ?? call.number;
      sleepTimes.recordInterrupted(tid, { call: { ...call, number }, startMs: nowMs - asleepMs });
    }
}

/**
 * Picks a thread of a running process that can be interrupted briefly. Prefers a thread that is not in a
 * system call. Otherwise picks the first thread, and records its call in `sleepTimes` so that the wait can be
 * restarted later.
 *
 * @returns the thread's ID, and how long the thread has already waited
 */
export function pickThreadToInterrupt(
  sleepTimes: SleepTimes,
  outerPid: number,
): { readonly tid: number; readonly asleepMs: number } {
  const tids = listTasks(outerPid).slice(0, MAX_THREADS_CHECKED);
  const running = tids.find((tid) => readThreadSyscall(outerPid, tid) === undefined);
  if (running !== undefined) return { tid: running, asleepMs: 0 };
  const [tid = outerPid] = tids;
  return { tid, asleepMs: recordRunningWait(sleepTimes, outerPid, tid) };
}

/**
 * Records the system call of a thread that is not frozen and is about to be interrupted.
 *
 * @returns how long the thread has already waited, in milliseconds
 */
export function recordRunningWait(sleepTimes: SleepTimes, outerPid: number, tid: number): number {
  const nowMs = performance.now();
  const call = readThreadSyscall(outerPid, tid);
  if (call === undefined) return 0;
  const earlier = sleepTimes.interruptedCall(tid, call);
  const times = readThreadTimes(outerPid, tid);
  const startMs = earlier?.startMs ?? nowMs - (times === undefined ? 0 : sleepTimes.observe(times, nowMs));
  sleepTimes.recordInterrupted(tid, { call: earlier?.call ?? call, startMs });
  return nowMs - startMs;
}

async function readWait(
  reader: FrozenSyscallReader,
  sleepTimes: SleepTimes,
  outerPid: number,
  tid: number,
  nowMs: number,
): Promise<Pick<ThreadWait, 'call' | 'restartedSyscall' | 'asleepMs'>> {
  const call = await reader.read(outerPid, tid);
  const earlier = call === undefined ? undefined : sleepTimes.interruptedCall(tid, call);
  if (earlier !== undefined)
    return { call, restartedSyscall: earlier.call.number, asleepMs: nowMs - earlier.startMs };
  const asleepMs =
    call === undefined ? 0 : sleepTimes.asleepMs(tid, readVoluntarySwitches(outerPid, tid), nowMs);
  return { call, restartedSyscall: undefined, asleepMs };
}

/**
 * Reads the system call of every thread of the frozen processes. The result is keyed by the thread ID that
 * CRIU uses, which is the ID in the tree's own PID namespace.
 *
 * @param sleepStartsMs the `performance.now()` at which threads began to wait, where `sleepTimes` does not know
 * @throws if a sleep's timespec is in memory mapped from a file system that does not respond
 */
export async function readWaits(
  {
    files,
    sleepTimes,
  }: { readonly files: Pick<UserFiles, 'readTimespecs'>; readonly sleepTimes: SleepTimes },
  processes: readonly ProcessRef[],
  sleepStartsMs?: ReadonlyMap<number, number>,
): Promise<Map<number, ThreadWait>> {
  const nowMs = performance.now();
  const { monotonicUs } = clocksOf(processes[0]?.outerPid ?? 0); // a tree has one time namespace
  const waits = new Map<number, ThreadWait>();
  const reader = new FrozenSyscallReader();
  const sleeping: (ProcessRef & { innerTid: number; thread: ThreadWait; address: bigint })[] = [];
  for (const process of processes) {
    const { outerPid } = process;
    for (const tid of listTasks(outerPid)) {
      const signals = readSignals(outerPid, tid);
      if (signals === undefined) continue;
      const wait = await readWait(reader, sleepTimes, outerPid, tid, nowMs);
      const thread = {
        ...wait,
        asleepMs: Math.max(wait.asleepMs, nowMs - (sleepStartsMs?.get(tid) ?? nowMs)),
        monotonicUs,
        outerPid,
        tid,
        ip: wait.call?.args.at(-1),
        blocked: signals.blocked,
        sleepMs: undefined,
      };
      waits.set(signals.innerTid, thread);
      const address = timespecAddress(thread);
      if (address !== undefined) sleeping.push({ ...process, innerTid: signals.innerTid, thread, address });
    }
  }
  const times = await files.readTimespecs(sleeping);
  for (const [index, { innerTid, thread }] of sleeping.entries())
    waits.set(innerTid, { ...thread, sleepMs: times[index] });
  return waits;
}

function timespecAddress({ call, restartedSyscall = call?.number }: ThreadWait): bigint | undefined {
  if (restartedSyscall === NANOSLEEP) return call?.args[0];
  return restartedSyscall === CLOCK_NANOSLEEP ? call?.args[2] : undefined;
}

/**
 * Patches the registers in the images, so that each thread resumes its wait for the remaining time after the
 * restore. A wait is interrupted instead if the images contain a pending signal that would end the wait. Such
 * a signal may have arrived after the freeze.
 */
export function patchWaitsInImages(directory: string, waits: ReadonlyMap<number, ThreadWait>): void {
  const byProcess = new Map<number, [number, ThreadWait][]>();
  for (const [leaderTid, thread] of waits)
    if (thread.tid === thread.outerPid) byProcess.set(thread.outerPid, [[leaderTid, thread]]);
  for (const [tid, thread] of waits)
    if (thread.tid !== thread.outerPid) byProcess.get(thread.outerPid)?.push([tid, thread]);
  for (const threads of byProcess.values()) patchProcess(directory, threads);
}

// `threads` starts with the main thread.
function patchProcess(directory: string, threads: readonly (readonly [number, ThreadWait])[]): void {
  const dumped = threads.map(([tid, { blocked }]) => ({ core: coreOf(directory, tid), blocked }));
  const images = withSignalsAssigned(
    dumped.map(({ core, blocked }) => ({ core: withJobControlRepaired(core), blocked })),
  );
  for (const [index, [tid, thread]] of threads.entries()) {
    const [leader, image] = [images[0], images[index]];
    if (leader === undefined || image === undefined) continue;
    if (image.core !== dumped[index]?.core) replaceCore(directory, tid, image.core);
    const interruption = interruptionOf(image, leader);
    rewriteRegisters(directory, tid, (registers) =>
      withRestartMark(registers, thread, registersToResumeSyscall(registers, thread, interruption)),
    );
  }
}

/** The waits of a tree's threads at the start of the dump. `atMs` is a `performance.now()` timestamp. */
export interface DumpedWaits {
  readonly threads: ReadonlyMap<number, ThreadWait>;
  readonly atMs: number;
}

/**
 * Makes the threads resume their waits for the remaining time, using the helper krg-resume-wait. Call during
 * a rollback, after CRIU has dumped the tree and before the thaw.
 *
 * @throws if the helper fails for any process, or if the time runs out
 */
export async function resumeWaitsLocally(
  nativeDirectory: string,
  { threads, atMs }: DumpedWaits,
  processes: readonly ProcessRef[],
): Promise<void> {
  const elapsedMs = performance.now() - atMs;
  const callsByPid = new Map<number, ReissuedCall[]>();
  for (const thread of threads.values()) {
    const call = callToReissue(thread, elapsedMs);
    if (call === undefined) continue;
    if (!callsByPid.has(thread.outerPid)) callsByPid.set(thread.outerPid, []);
    callsByPid.get(thread.outerPid)?.push(call);
  }
  const deadlineMs = performance.now() + RESUME_WAITS_TIMEOUT_MS;
  const errors: unknown[] = [];
  for (const process of processes) {
    const reissuedCalls = callsByPid.get(process.outerPid);
    if (reissuedCalls === undefined) continue;
    const timeoutMs = Math.ceil(deadlineMs - performance.now());
    if (timeoutMs <= 0) throw new Error('the process tree has too many waiting processes');
    await repairCalls(nativeDirectory, { process, reissuedCalls }, timeoutMs).catch((error: unknown) =>
      errors.push(error),
    );
  }
  if (errors.length > 0) throw errors[0];
}

function callToReissue(thread: ThreadWait, elapsedMs: number): ReissuedCall | undefined {
  const { outerPid, tid, call } = thread;
  if (call === undefined || isRestartedByKernel(outerPid, call)) return undefined;
  const restarted = syscallToReissue(call, { ...thread, asleepMs: thread.asleepMs + elapsedMs });
  if (restarted === undefined) return undefined;
  return {
    tid,
    interruptedSyscall: call.number,
    newSyscall: Number(restarted.number),
    arguments: restarted.args.map((value) => toBits64(BigInt.asUintN(64, value))),
  };
}

// Spares the helper for the many threads that read or write something other than a socket.
function isRestartedByKernel(outerPid: number, call: ThreadSyscall): boolean {
  if (!hasSocketTimeout(call)) return false;
  return (
    readProcLink(outerPid, `fd/${BigInt.asIntN(32, call.args[0] ?? 0n)}`)?.startsWith('socket:') !== true
  );
}
