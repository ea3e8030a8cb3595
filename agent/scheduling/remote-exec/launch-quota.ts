// How much of the agent's memory the programs of one user may have that are about to begin elsewhere.
import type { RunClient } from './run-client';

const MAX_BYTES_PER_USER = 32 << 20; // four of the largest there can be, or hundreds with an ordinary environment

export class LaunchQuota {
  private readonly reservedBytes = new Map<number, number>(); // by user

  /** Counts a program in until its krgrun is gone. False: its user would have too much, and it is not counted. */
  reserve(uid: number, bytes: number, client: Pick<RunClient, 'onceClosed'>): boolean {
    const reserved = this.reservedBytes.get(uid) ?? 0;
    if (reserved + bytes > MAX_BYTES_PER_USER) return false;
    this.reservedBytes.set(uid, reserved + bytes);
    client.onceClosed(() => this.reservedBytes.set(uid, (this.reservedBytes.get(uid) ?? 0) - bytes));
    return true;
  }
}
