// Decides how long a thread of the agent waits for a process that is inside execve(2), and remembers the
// processes for which the wait has failed. See exec-locked-entries.ts. A `key` is a process's directory in a
// /proc. All times are monotonic milliseconds.
import { KeyedTokenBuckets } from '../../daemon/token-bucket';

/** An ordinary execve takes about a millisecond, but much longer on an overloaded machine. */
export const MAX_WAIT_MS = 2000;
// A hung file system can stall hundreds of processes at once. Each user has a token bucket for the waits, so that
// these processes neither take much of the main thread's time nor shorten the waits for other users' processes.
const WAIT_BUDGET = { capacity: 2 * MAX_WAIT_MS, refillPerMs: 0.05 };
/** How long a stall is remembered. Longer than a preflight, which may have used data from during the stall. */
const RETENTION_MS = 15_000;

interface Stall {
  readonly uid: number;
  /** Tells the process from a later holder of its key. */
  readonly identity?: string | undefined;
  /** The time of the last failed read. */
  readonly atMs: number;
}

export class StallTracker {
  private readonly stalls = new Map<string, Stall>();
  private readonly budget = new KeyedTokenBuckets<number>(WAIT_BUDGET);
  private prunedAtMs = 0;

  /** `isBlocked` returns whether an abandoned read of a process is still waiting. */
  constructor(private readonly isBlocked: (key: string) => boolean) {}

  /** Returns how long to wait for a process of user `uid`. There is only one wait for each stall. */
  allowedWaitMs(key: string, uid: number, nowMs: number): number {
    this.prune(nowMs);
    if (this.stalls.has(key)) return 0;
    return Math.max(0, Math.min(MAX_WAIT_MS, this.budget.balance(uid, nowMs)));
  }

  /** Charges a wait that has just ended to user `uid`. */
  charge(uid: number, waitedMs: number, nowMs: number): void {
    this.budget.take(uid, waitedMs, nowMs - waitedMs);
  }

  markStalled(key: string, stall: Stall): void {
    this.stalls.set(key, stall);
  }

  /** Forgets the stall of a key's earlier holder. */
  forgetIfReplaced(key: string, identity: string | undefined): void {
    if (this.stalls.get(key)?.identity !== identity) this.stalls.delete(key);
  }

  /** Returns the key of a process of user `uid` that is stalled or has been stalled recently. */
  findRecent(uid: number, nowMs: number): string | undefined {
    this.prune(nowMs);
    for (const [key, stall] of this.stalls) if (stall.uid === uid) return key;
    return undefined;
  }

  // Runs at most once per second, because thousands of processes may be stalled.
  private prune(nowMs: number): void {
    if (nowMs - this.prunedAtMs < 1000) return;
    this.prunedAtMs = nowMs;
    for (const [key, { atMs }] of this.stalls)
      if (nowMs - atMs > RETENTION_MS && !this.isBlocked(key)) this.stalls.delete(key);
    this.budget.forgetFull(nowMs);
  }
}
