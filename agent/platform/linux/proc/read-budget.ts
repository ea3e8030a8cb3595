// Limits the CPU time that the processes of one account can cost krg-proc-reader, for which a thread of the agent
// waits. A user can make a read slow without blocking it: the kernel resolves a link in /proc/PID through every mount
// above the file, and a user namespace can stack 65,536 mounts on one directory. See exec-locked-entries.ts.
import type { BucketLimits } from '../../daemon/token-bucket';

// Only the time above these allowances is charged, so that ordinary reads cost nothing.
const FREE_MS_PER_REQUEST = 0.5;
const FREE_MS_PER_ENTRY = 0.03;
/** Each account has a token bucket of CPU milliseconds, which one slow request can overdraw. */
export const READ_BUDGET: BucketLimits = { capacity: 500, refillPerMs: 0.05 };

/** Returns the part of a request's CPU time that counts against the account, which is usually 0. */
export function chargeableMs(cpuMs: number, entryCount: number): number {
  return Math.max(0, cpuMs - FREE_MS_PER_REQUEST - entryCount * FREE_MS_PER_ENTRY);
}
