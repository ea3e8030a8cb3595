// Estimates how long each thread has been asleep, which the kernel does not report. The agent needs that time
// to resume a timed wait with the remaining timeout after a migration
// (agent/platform/criu/syscall-restart.ts). Threads are sampled once a second, so the estimated start of a
// sleep is at most one second late and never early. Extra samples after a restore keep that error from adding
// up over several migrations. Before a freeze, task-clocks.ts removes most of the error where the kernel allows.
import type { ThreadSyscall, ThreadTimes } from './proc/threads';

const RESTART_SYSCALL = 219;
// Two sampling periods. A larger correction contradicts the samples, so a task clock must have jumped.
const MAX_CORRECTION_MS = 2000;

interface Sleep {
  /** The number of times that the thread had been scheduled. */
  readonly runs: number;
  readonly cpuNs: number;
  readonly sinceMs: number;
  /** The lag of CLOCK_MONOTONIC at the last round before the sleep was noticed. */
  readonly lagMs: number;
  /** The thread's voluntary context switches, if the sleep was confirmed just before a freeze. */
  readonly switches?: number | undefined;
}

/** A system call that a freeze interrupted, and that the thread resumed after the thaw. */
export interface InterruptedCall {
  readonly call: ThreadSyscall;
  readonly startMs: number;
}

/**
 * The sleep start times of threads. In each sampling round, call `record` for every process and then
 * `endRound`.
 */
export class SleepTimes {
  private threads = new Map<number, Sleep>();
  private seen = new Map<number, Sleep>();
  private readonly interrupted = new Map<number, InterruptedCall>();
  private lagMs: number;

  /** @param readLagMs see `loadClockLag` in task-clocks.ts */
  constructor(private readonly readLagMs: () => number = () => 0) {
    this.lagMs = readLagMs();
  }

  /**
   * Records a sample of one process's threads. `nowMs` is from performance.now(), and the thread IDs are in
   * the agent's namespace.
   */
  record(threads: readonly ThreadTimes[], nowMs: number): void {
    for (const thread of threads)
      this.seen.set(thread.tid, this.sleepOf(thread) ?? newSleep(thread, nowMs, this.lagMs));
  }

  /** Records a sample between two rounds, and returns a lower bound of the time that the thread has slept. */
  observe(thread: ThreadTimes, nowMs: number): number {
    const sleep = this.sleepOf(thread) ?? newSleep(thread, nowMs, this.lagMs);
    this.threads.set(thread.tid, sleep);
    return Math.max(0, nowMs - sleep.sinceMs);
  }

  /**
   * Records that a thread had slept for at least `sleptMs` at `nowMs`, unless the samples contradict that time.
   *
   * @param sleptMs measured by a task clock, which ignores NTP and may advance during a suspend
   */
  backdate(thread: ThreadTimes, sleptMs: number, nowMs: number): void {
    const sleep = this.sleepOf(thread) ?? newSleep(thread, nowMs, this.lagMs);
    const sinceMs = nowMs - sleptMs + Math.max(0, this.readLagMs() - sleep.lagMs);
    if (sinceMs < sleep.sinceMs && sleep.sinceMs - sinceMs <= MAX_CORRECTION_MS)
      this.threads.set(thread.tid, { ...sleep, sinceMs });
  }

  /**
   * Call just before a freeze, for `asleepMs`. Read `switches`, the thread's voluntary context switches, before
   * `thread`.
   */
  confirm(thread: ThreadTimes, switches: number): void {
    const sleep = this.sleepOf(thread);
    if (sleep === undefined) this.threads.delete(thread.tid);
    else this.threads.set(thread.tid, { ...sleep, switches });
  }

  // A thread that computes without being preempted changes only its CPU time.
  private sleepOf({ tid, runs, cpuNs }: ThreadTimes): Sleep | undefined {
    const sleep = this.threads.get(tid);
    return sleep?.runs === runs && sleep.cpuNs === cpuNs ? sleep : undefined;
  }

  /** Ends a sampling round, and forgets the threads that were not recorded in the round. */
  endRound(): void {
    for (const tid of this.interrupted.keys()) if (!this.seen.has(tid)) this.interrupted.delete(tid);
    this.threads = this.seen;
    this.seen = new Map();
    this.lagMs = this.readLagMs();
  }

  /**
   * Remembers the call that a frozen thread is about to resume. From then on, the kernel reports only
   * restart_syscall for that call.
   */
  recordInterrupted(tid: number, interrupted: InterruptedCall): void {
    this.interrupted.set(tid, interrupted);
  }

  /**
   * Returns the original call of a thread that is frozen again in restart_syscall. The arguments must match
   * the recorded call, because the kernel changes only the call number. Returns undefined for any other call,
   * or if no call was recorded.
   */
  interruptedCall(tid: number, { number, args }: ThreadSyscall): InterruptedCall | undefined {
    const earlier = this.interrupted.get(tid);
    return number === RESTART_SYSCALL && args.every((arg, at) => arg === earlier?.call.args[at])
      ? earlier
      : undefined;
  }

  /**
   * Returns a lower bound of the time for which a just-frozen thread had slept, or 0 if unknown. The freeze is one
   * voluntary context switch. The number of runs would not do, because a busy node can preempt the thread on its
   * way into the freezer.
   */
  asleepMs(tid: number, switches: number, nowMs: number): number {
    const sleep = this.threads.get(tid);
    return sleep?.switches === switches - 1 ? Math.max(0, nowMs - sleep.sinceMs) : 0;
  }
}

function newSleep({ runs, cpuNs }: ThreadTimes, sinceMs: number, lagMs: number): Sleep {
  return { runs, cpuNs, sinceMs, lagMs };
}
