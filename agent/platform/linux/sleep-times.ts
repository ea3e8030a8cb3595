// Since when threads have been asleep, which the kernel does not tell: each is looked at once a second. A
// start is known too late by a second at most, and never too early.
import type { ThreadSyscall, ThreadTimes } from './proc/threads';

const RESTART_SYSCALL = 219;

interface Sleep {
  /** How often it had been given a CPU. */
  readonly runs: number;
  readonly sinceMs: number;
}

/** A call that a thread waited in when it was frozen, and goes on with. */
export interface InterruptedCall {
  readonly call: ThreadSyscall;
  readonly startMs: number;
}

export class SleepTimes {
  private threads = new Map<number, Sleep>();
  private seen = new Map<number, Sleep>();
  private readonly interrupted = new Map<number, InterruptedCall>();

  /** One look at one process, on performance.now()'s clock. Thread ids as the agent sees them. */
  record(threads: readonly ThreadTimes[], nowMs: number): void {
    for (const { tid, runs } of threads) {
      const before = this.threads.get(tid);
      this.seen.set(tid, before?.runs === runs ? before : { runs, sinceMs: nowMs });
    }
  }

  /** The look at all processes is over; who was not seen is forgotten. */
  endRound(): void {
    for (const tid of this.interrupted.keys()) if (!this.seen.has(tid)) this.interrupted.delete(tid);
    this.threads = this.seen;
    this.seen = new Map();
  }

  /** A frozen thread is let go on with its call. */
  recordInterrupted(tid: number, interrupted: InterruptedCall): void {
    this.interrupted.set(tid, interrupted);
  }

  /**
   * The call of a thread that is frozen once more, if the kernel calls it restart_syscall: all else of it is as it
   * was. Undefined: it is another one, or nobody has seen what it was.
   */
  interruptedCall(tid: number, { number, args }: ThreadSyscall): InterruptedCall | undefined {
    const earlier = this.interrupted.get(tid);
    return number === RESTART_SYSCALL && args.every((arg, at) => arg === earlier?.call.args[at])
      ? earlier
      : undefined;
  }

  /**
   * For a thread that has just been frozen while it slept, which made it run once: how long it had slept at
   * least.
   */
  asleepMs(tid: number, runs: number, nowMs: number): number {
    const sleep = this.threads.get(tid);
    return sleep?.runs === runs - 1 ? Math.max(0, nowMs - sleep.sinceMs) : 0;
  }
}
