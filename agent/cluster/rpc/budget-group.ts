// Limits what many senders of one kind can take from the agent together. A limit for each sender (peer-budget.ts)
// is not enough, because one attacker can control a whole classroom of untrusted nodes.
//
// The senders share a token bucket of CPU time. While the bucket is empty, their messages wait, and then run one per
// turn of the event loop. The order is that of the VirtualClock algorithm (Zhang, 1990): each sender has a small
// guaranteed rate, and a message is due when that rate has paid for the sender's earlier work and for the message.
// A due message runs even if the bucket is empty, so the gossip of a quiet node passes during an attack.
import { TokenBucket } from '../../platform/daemon/token-bucket';

export interface GroupLimits {
  /** The fraction of one CPU that all senders together may use in the long run, apart from their guarantees. */
  readonly cpuShare: number;
  /** The CPU time that an idle group may use without waiting. A larger value permits longer stalls. */
  readonly burstMs: number;
  /** The total size of the senders' waiting messages, incomplete messages and unread replies. */
  readonly maxBytes: number;
  /** The memory that a sender gets even if the other senders have exhausted `maxBytes`. */
  readonly guaranteedBytes: number;
}

/** The guaranteed fraction of a CPU. The guarantees of the largest cluster add up to half of a CPU. */
const GUARANTEED_SHARE = 1 / 512;
const GUARANTEED_BURST_MS = 10;
/** The assumed cost of a waiting message. A roster of 200 KB with invalid signatures took 470 ms. */
const ESTIMATED_MS_PER_BYTE = 0.002;
/** A longer debt is forgiven, so that a burst of honest work does not hold up the group for long afterward. */
const MAX_DELAY_MS = 1000;

/** Creates the bucket of one sender's guaranteed CPU time. */
export function createGuarantee(): TokenBucket {
  return new TokenBucket({ capacity: GUARANTEED_BURST_MS, refillPerMs: GUARANTEED_SHARE });
}

export class BudgetGroup {
  private readonly cpuMs: TokenBucket;
  /** The next message of each waiting sender, with the time at which the message is due. */
  private readonly waiting = new Map<() => void, number>();
  private timer: NodeJS.Timeout | undefined;
  private isTurnScheduled = false;
  private bytes = 0;

  constructor(private readonly limits: GroupLimits) {
    this.cpuMs = new TokenBucket({ capacity: limits.burstMs, refillPerMs: limits.cpuShare });
  }

  /** Whether a new message must go through `enqueue`. */
  get isContended(): boolean {
    return this.waiting.size > 0 || this.delayMs() > 0;
  }

  /** Returns how long the group must wait until its time is no longer overdrawn. */
  delayMs(): number {
    return this.cpuMs.delayMs(performance.now());
  }

  /** Charges CPU time to the group, and also to the sender's guarantee if the group is short of time. */
  charge(ms: number, guarantee: TokenBucket): void {
    const nowMs = performance.now();
    const maxMs = this.cpuMs.balance(nowMs) + MAX_DELAY_MS * this.limits.cpuShare;
    this.cpuMs.take(Math.min(ms, maxMs), nowMs);
    if (this.isContended) guarantee.take(ms, nowMs);
  }

  /** Runs `work`, which handles a sender's next message of `messageBytes`, in a later turn of the event loop. */
  enqueue(work: () => void, messageBytes: number, guarantee: TokenBucket): void {
    const nowMs = performance.now();
    const missingMs = messageBytes * ESTIMATED_MS_PER_BYTE - guarantee.balance(nowMs);
    this.waiting.set(work, nowMs + missingMs / GUARANTEED_SHARE);
    this.scheduleTurn();
  }

  /** Adds `bytes` for a sender that holds `heldBytes` already. Returns false if the group has no memory left. */
  reserve(bytes: number, heldBytes: number): boolean {
    const { maxBytes, guaranteedBytes } = this.limits;
    if (this.bytes + bytes > maxBytes && heldBytes + bytes > guaranteedBytes) return false;
    this.bytes += bytes;
    return true;
  }

  /** Returns memory from `reserve`. */
  release(bytes: number): void {
    this.bytes -= bytes;
  }

  private scheduleTurn(): void {
    if (this.isTurnScheduled) return;
    this.isTurnScheduled = true;
    clearTimeout(this.timer);
    setImmediate(() => {
      this.isTurnScheduled = false;
      this.runNext();
    });
  }

  // The next turn sees the charges of the promises that this message resolves.
  private runNext(): void {
    if (this.waiting.size === 0) return;
    const [work, dueMs] = this.waiting.entries().reduce((first, next) => (next[1] < first[1] ? next : first));
    const waitMs = Math.min(this.delayMs(), dueMs - performance.now());
    if (waitMs > 0) return void (this.timer = setTimeout(() => this.scheduleTurn(), Math.ceil(waitMs)));
    this.waiting.delete(work);
    this.scheduleTurn();
    work();
  }
}
