// Limits the time that the process table spends on identifying the processes of one account. The table identifies a
// process when the process is new or has been renamed, and then rechecks the result for a few seconds. A user can
// rename thousands of processes continuously, and can make each identification slow.
import { KeyedTokenBuckets } from '../daemon/token-bucket';
import { reportStalled } from './proc/exec-locked-entries';
import { readEffectiveUid } from './proc/proc';
import { accountOf, type Account } from './subordinate-ranges';

/** `identify` is for a new or renamed process, and `recheck` for a process whose name is unchanged. */
export type Purpose = 'identify' | 'recheck';

// The time in each refresh that is not charged, enough for a few hundred processes. Any user can cause refreshes, so
// a pure rate limit would let one user exhaust the budget of another.
const FREE_MS_PER_REFRESH = 20;
const BUCKET = { capacity: 1000, refillPerMs: 0.1 };
// A longer identification has been preempted, or has been charged as a stall or a slow link (exec-locked-entries.ts).
const MAX_CHARGE_MS = 2;

export class IdentificationBudget {
  private readonly buckets = new KeyedTokenBuckets<Account>(BUCKET);
  /** The remaining fields cover only the current refresh. */
  private readonly spentMs = new Map<Account, number>();
  private readonly accounts = new Map<number, Account>();
  private readonly stalledUids = new Set<number>();

  /** `now` returns monotonic milliseconds. */
  constructor(private readonly now: () => number) {}

  startRefresh(): void {
    for (const collection of [this.spentMs, this.accounts, this.stalledUids]) collection.clear();
    this.buckets.forgetFull(this.now());
  }

  /**
   * Returns whether the identification of a process must wait for a later refresh. A new or renamed process then
   * counts as stalled. Rechecks wait first, so that the free time goes to the other processes.
   */
  mustPostpone(pid: number, purpose: Purpose): boolean {
    const owner = this.buckets.size === 0 ? undefined : this.ownerOf(pid);
    if (owner === undefined || this.buckets.balance(owner.account, this.now()) > 0) return false;
    if (purpose === 'recheck') return true;
    if ((this.spentMs.get(owner.account) ?? 0) < FREE_MS_PER_REFRESH) return false;
    if (!this.stalledUids.has(owner.uid)) reportStalled(pid, owner.uid);
    this.stalledUids.add(owner.uid);
    return true;
  }

  /** Runs `identify`, and charges the elapsed time to the process's account. */
  charge<T>(pid: number, identify: () => T): T {
    const [account, startMs] = [this.ownerOf(pid)?.account, this.now()];
    const result = identify();
    if (account === undefined) return result;
    const chargedMs = Math.min(this.now() - startMs, MAX_CHARGE_MS);
    const spentMs = (this.spentMs.get(account) ?? 0) + chargedMs;
    this.spentMs.set(account, spentMs);
    if (spentMs > FREE_MS_PER_REFRESH) this.buckets.take(account, chargedMs, this.now());
    return result;
  }

  // Root is exempt, because every user's migration needs root's helpers in the table.
  private ownerOf(pid: number): { readonly uid: number; readonly account: Account } | undefined {
    const uid = readEffectiveUid(pid);
    if (uid === undefined || uid === 0) return undefined;
    const account = this.accounts.get(uid) ?? accountOf(uid);
    this.accounts.set(uid, account);
    return { uid, account };
  }
}
