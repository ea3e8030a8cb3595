// Limits the CPU time that the processes of one account can cost krg-proc-reader, for which a thread of the agent
// waits. A user can make a read slow without blocking it: the kernel resolves a link in /proc/PID through every mount
// above the file, and a user namespace can stack 65,536 mounts on one directory. See exec-locked-entries.ts.
import type { Account } from '../subordinate-ranges';

// Only the time above these allowances is charged, so that ordinary reads cost nothing.
const FREE_MS_PER_REQUEST = 0.5;
const FREE_MS_PER_ENTRY = 0.03;
// Each account has a token bucket, which one slow request can overdraw.
const BURST_MS = 500;
const REFILL_SHARE = 0.05;

/** Returns the part of a request's CPU time that counts against the account, which is usually 0. */
export function chargeableMs(cpuMs: number, entryCount: number): number {
  return Math.max(0, cpuMs - FREE_MS_PER_REQUEST - entryCount * FREE_MS_PER_ENTRY);
}

/** All times are monotonic milliseconds. */
export class ReadBudget {
  /** For each account, the time at which the bucket is full again. */
  private readonly fullAtMs = new Map<Account, number>();

  charge(account: Account, spentMs: number, nowMs: number): void {
    this.fullAtMs.set(account, Math.max(this.fullAtMs.get(account) ?? 0, nowMs) + spentMs / REFILL_SHARE);
  }

  /** Returns the accounts whose buckets are empty. */
  exhaustedAccounts(nowMs: number): Account[] {
    const accounts: Account[] = [];
    for (const [account, fullAtMs] of this.fullAtMs) {
      if (fullAtMs <= nowMs) this.fullAtMs.delete(account);
      else if ((fullAtMs - nowMs) * REFILL_SHARE >= BURST_MS) accounts.push(account);
    }
    return accounts;
  }
}
