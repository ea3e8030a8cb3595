// Limits the share of the agent's main thread and memory that one peer's messages can take. The time is a
// token bucket of CPU time. While the bucket is empty, the peer's messages wait undecoded, which slows an
// honest sender through flow control and loses nothing. The waiting bytes count against the memory limit.
// Restricted senders also share the limits of a group (budget-group.ts).
import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises';
import { TokenBucket } from '../../platform/daemon/token-bucket';
import { readWorkClockMs } from '../../platform/daemon/work-clock';
import { BudgetGroup, createGuarantee } from './budget-group';
import { isTrustedKind, type NamedMember } from './member-names';

export interface BudgetLimits {
  /** The fraction of one CPU that the peer may use in the long run. */
  readonly cpuShare: number;
  /** The CPU time that an idle peer may use without waiting. */
  readonly burstMs: number;
  readonly maxWaitingBytes: number;
  /** The total size of incomplete messages, requests that wait for heap, and unread replies, over all calls. */
  readonly maxPartialBytes: number;
  /** Whether the cost of relay frames is measured. Otherwise it is estimated, which is faster. */
  readonly measuresFrames?: boolean;
}

const TRUSTED: BudgetLimits = {
  cpuShare: 0.8,
  burstMs: 10_000,
  maxWaitingBytes: 256 << 20,
  maxPartialBytes: 1 << 30,
};
const RESTRICTED: BudgetLimits = {
  cpuShare: 0.25,
  burstMs: 1000,
  maxWaitingBytes: 48 << 20,
  maxPartialBytes: 96 << 20,
  measuresFrames: true,
};
// Machines without a certificate have a group of their own, so that they cannot delay the members' messages.
const RESTRICTED_MEMBERS = new BudgetGroup({
  cpuShare: 0.5,
  burstMs: 500,
  maxBytes: 256 << 20,
  guaranteedBytes: 3 << 20,
});
const UNKNOWN_MACHINES = new BudgetGroup({
  cpuShare: 0.25,
  burstMs: 1000,
  maxBytes: 144 << 20,
  guaranteedBytes: 64 << 10,
});
// For a user's requests on view.sock, and the messages of the user's deputies and task runners.
const LOCAL_USER: BudgetLimits = { cpuShare: 0.5, burstMs: 5000, maxWaitingBytes: 0, maxPartialBytes: 0 };
// The cost of receiving any message, most of which is spent in grpc-js before the gate can measure.
const MESSAGE_OVERHEAD = { ms: 0.05, bytes: 1024 };
const MAX_IDLE_BUDGETS = 1024;
/** Work that cannot wait for the budget fails while the budget needs longer than this to recover. */
export const MAX_OVERDRAFT_MS = 10_000;

export class PeerBudget {
  private readonly cpuMs: TokenBucket;
  private readonly guarantee = createGuarantee();
  /** The work of each waiting message, in order of arrival, with the bytes that the message is charged. */
  private readonly waiting = new Map<() => void, number>();
  private isScheduled = false;
  private waitingBytes = 0;
  private partialBytes = 0;
  /** The handlers that have not responded yet, including those of canceled calls. Counted by gate.ts. */
  runningHandlers = 0;
  /** The HTTP/2 streams that the peer has open, including those of finished calls. Counted by call-account.ts. */
  openStreams = 0;

  constructor(
    private readonly limits: BudgetLimits,
    private readonly group?: BudgetGroup,
  ) {
    this.cpuMs = new TokenBucket({ capacity: limits.burstMs, refillPerMs: limits.cpuShare });
  }

  /**
   * Runs `work`, which handles a message of `messageBytes`, as soon as the peer and its group have time left. Messages keep
   * their order. `work` must not throw, and must be a new function for each message.
   *
   * @returns false if the message was dropped, because too many bytes are waiting already
   */
  admit(messageBytes: number, work: () => void): boolean {
    if (!this.mustWait) {
      this.measure(work);
      return true;
    }
    const bytes = messageBytes + MESSAGE_OVERHEAD.bytes;
    if (this.waitingBytes + bytes > this.limits.maxWaitingBytes || !this.reserveInGroup(bytes)) return false;
    this.waitingBytes += bytes;
    this.waiting.set(work, bytes);
    this.scheduleNext();
    return true;
  }

  /** Whether `admit` would queue a message. */
  get mustWait(): boolean {
    return this.waiting.size > 0 || this.ownDelayMs() > 0 || this.group?.isContended === true;
  }

  /** Drops a message that `admit` has queued. Does nothing if the message no longer waits. */
  withdraw(work: () => void): void {
    const bytes = this.waiting.get(work) ?? 0;
    this.waitingBytes -= bytes;
    this.group?.release(bytes);
    this.waiting.delete(work);
  }

  /** Reserves memory for a message in its wire format. Returns false if the peer has none left. */
  reserve(bytes: number): boolean {
    if (this.partialBytes + bytes > this.limits.maxPartialBytes || !this.reserveInGroup(bytes)) return false;
    this.partialBytes += bytes;
    return true;
  }

  /** Returns memory from `reserve`. */
  release(bytes: number): void {
    this.partialBytes -= bytes;
    this.group?.release(bytes);
  }

  /** Runs `work` now, and charges its CPU time. */
  measure<Value>(work: () => Value, overheadMs = MESSAGE_OVERHEAD.ms): Value {
    const startMs = readWorkClockMs();
    try {
      return work();
    } finally {
      this.charge(readWorkClockMs() - startMs + overheadMs);
    }
  }

  /**
   * Like `measure`, but first waits while the budget is overdrawn. Use after an `await` that many messages can
   * share, because their work would otherwise run in one turn of the event loop.
   *
   * @returns the result of `work`, or undefined if the wait would end after `deadlineMs` (`performance.now()`)
   */
  async measureWhenAllowed<Value>(work: () => Value, deadlineMs: number): Promise<Value | undefined> {
    for (let waitMs = this.delayMs(); waitMs > 0; waitMs = this.delayMs()) {
      if (performance.now() + waitMs > deadlineMs) return undefined;
      await delay(Math.ceil(waitMs));
    }
    return this.measure(work, 0);
  }

  /**
   * Transforms a list whose cost the peer chooses, one slice per turn of the event loop. Each slice is charged,
   * and each slice but the first waits while the budget is overdrawn.
   *
   * @returns the concatenated results, or undefined if a wait would end more than `timeoutMs` after the call
   */
  async mapInSlices<Item, Mapped>(
    items: readonly Item[],
    sliceLength: number,
    timeoutMs: number,
    mapSlice: (slice: readonly Item[]) => readonly Mapped[],
  ): Promise<Mapped[] | undefined> {
    const deadlineMs = performance.now() + timeoutMs;
    const results: Mapped[] = [];
    for (let start = 0; start < items.length; start += sliceLength) {
      const work = (): readonly Mapped[] => mapSlice(items.slice(start, start + sliceLength));
      if (start > 0) await nextTurn();
      const mapped = start === 0 ? this.measure(work, 0) : await this.measureWhenAllowed(work, deadlineMs);
      if (mapped === undefined) return undefined;
      results.push(...mapped);
    }
    return results;
  }

  /** Runs `work`, which handles relay frames. A restricted peer can choose costly frames, so it pays in full. */
  handleFrames<Value>(work: () => Value): Value {
    return this.limits.measuresFrames === true ? this.measure(work, 0) : work();
  }

  /** Charges CPU time that was spent on the peer's behalf. */
  charge(ms: number): void {
    this.chargeArrival(ms);
    this.group?.charge(ms, this.guarantee);
  }

  /**
   * Charges the arrival of a connection, call or fragment. The agent cannot delay an arrival, so the group is not
   * charged: a flood would keep the group overdrawn, and stop the other senders.
   */
  chargeArrival(ms: number): void {
    this.cpuMs.take(ms, performance.now());
  }

  /** Returns how long the peer must wait until neither its time nor its group's is overdrawn. */
  delayMs(): number {
    return Math.max(this.ownDelayMs(), this.group?.delayMs() ?? 0);
  }

  /** True if forgetting the budget would give the peer no advantage. */
  get isIdle(): boolean {
    const isEmpty = this.waiting.size + this.partialBytes + this.runningHandlers + this.openStreams === 0;
    return isEmpty && this.cpuMs.isFull(performance.now());
  }

  private ownDelayMs(): number {
    return this.cpuMs.delayMs(performance.now());
  }

  private reserveInGroup(bytes: number): boolean {
    return this.group?.reserve(bytes, this.waitingBytes + this.partialBytes) ?? true;
  }

  // Handles one message per turn of the event loop, so that other peers and timers get their turns.
  private scheduleNext(): void {
    if (this.isScheduled || this.waiting.size === 0) return;
    this.isScheduled = true;
    const runNext = (): void => {
      const [work] = this.waiting.keys();
      if (work !== undefined) {
        this.measure(work);
        this.withdraw(work);
      }
      this.isScheduled = false;
      this.scheduleNext();
    };
    const awaitTurn = (): void => {
      const [bytes = 0] = this.waiting.values();
      if (this.group === undefined) setImmediate(runNext);
      else this.group.enqueue(runNext, bytes, this.guarantee);
    };
    const delayMs = this.ownDelayMs();
    if (delayMs === 0) awaitTurn();
    else setTimeout(awaitTurn, Math.ceil(delayMs));
  }
}

/** The origin of a message: a member, or the address of a machine whose identity is unknown. */
export type Sender = NamedMember | { readonly unknownAt: string };

/** Returns whether an attacker may control the sender, which is so for all but trusted nodes. */
export function isRestricted(sender: Sender): boolean {
  return 'unknownAt' in sender || !isTrustedKind(sender);
}

const budgets = new Map<string, PeerBudget>();

/** Returns the budget that all of a sender's connections share. A user's rootless agents share one budget. */
export function budgetOf(sender: Sender): PeerBudget {
  const key = budgetKey(sender);
  const existing = budgets.get(key);
  if (existing !== undefined) return existing;
  if (budgets.size >= MAX_IDLE_BUDGETS)
    for (const [other, budget] of budgets) if (budget.isIdle) budgets.delete(other);
  const budget = isRestricted(sender)
    ? new PeerBudget(RESTRICTED, 'unknownAt' in sender ? UNKNOWN_MACHINES : RESTRICTED_MEMBERS)
    : new PeerBudget(TRUSTED);
  budgets.set(key, budget);
  return budget;
}

const userBudgets = new Map<number, PeerBudget>(); // never forgotten, because throttles keep their budgets

/**
 * Returns the budget of CPU time that all of a local user's connections share, or undefined for root.
 *
 * @param uid the owner's UID, in the case of a subordinate UID
 */
export function budgetOfUser(uid: number): PeerBudget | undefined {
  if (uid === 0) return undefined;
  const budget = userBudgets.get(uid) ?? new PeerBudget(LOCAL_USER);
  userBudgets.set(uid, budget);
  return budget;
}

/** Returns the name under which a sender's resources are counted. */
export function budgetKey(sender: Sender): string {
  if ('unknownAt' in sender) return `address ${sender.unknownAt}`;
  if (sender.owner !== undefined) return `user ${sender.owner.uid}`;
  return `${sender.isUntrusted === true ? 'untrusted' : 'trusted'} ${sender.id}`;
}
