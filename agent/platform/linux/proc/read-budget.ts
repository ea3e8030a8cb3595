// Limits the CPU time that the processes of one account can cost krg-proc-reader, for which a thread of the agent
// waits. A user can make a read slow without blocking it: the kernel resolves a link in /proc/PID through every mount
// above the file, and a user namespace can stack 65,536 mounts on one directory. See exec-locked-entries.ts.
import { KeyedTokenBuckets } from '../../daemon/token-bucket';
import type { Account } from '../subordinate-ranges';

// Only the time above these allowances is charged, so that ordinary reads cost nothing.
const FREE_MS_PER_REQUEST = 0.5;
const FREE_MS_PER_ENTRY = 0.03;
// In CPU milliseconds. One slow request can overdraw a bucket.
const ACCOUNT_BUCKET = { capacity: 500, refillPerMs: 0.05 };
const ROOT_PROCESS_BUCKET = { capacity: 10, refillPerMs: 0.0001 };
const ROOT: Account = 0;

/** Returns the part of a request's CPU time that counts against the account, which is usually 0. */
export function chargeableMs(cpuMs: number, entryCount: number): number {
  return Math.max(0, cpuMs - FREE_MS_PER_REQUEST - entryCount * FREE_MS_PER_ENTRY);
}

/**
 * A user can pass slow descriptors to a process of root's, and so empty root's bucket. That must not affect root's
 * other processes, so each process of root's has a small bucket too. A `key` identifies a process. All times are
 * monotonic milliseconds.
 */
export class ReadBudget {
  private readonly accounts = new KeyedTokenBuckets<Account>(ACCOUNT_BUCKET);
  private readonly rootProcesses = new KeyedTokenBuckets<string>(ROOT_PROCESS_BUCKET);

  charge(account: Account, key: string, spentMs: number, nowMs: number): void {
    this.accounts.take(account, spentMs, nowMs);
    if (account !== ROOT) return;
    this.rootProcesses.forgetFull(nowMs);
    this.rootProcesses.take(key, spentMs, nowMs);
  }

  /** If false, the caller need not find out a process's account. */
  isAnyExhausted(nowMs: number): boolean {
    return this.accounts.emptyKeys(nowMs).length > 0;
  }

  isExhausted(account: Account, key: string, nowMs: number): boolean {
    if (this.accounts.balance(account, nowMs) > 0) return false;
    return account !== ROOT || this.rootProcesses.balance(key, nowMs) <= 0;
  }
}
