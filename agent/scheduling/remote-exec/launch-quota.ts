// A per-user limit on the agent memory that pending remote exec requests occupy. Each request holds a
// program's arguments and environment.
import type { RunClient } from './run-client';

// Four requests of the maximum size, or hundreds with an ordinary environment.
const MAX_BYTES_PER_USER = 32 << 20;

export class LaunchQuota {
  private readonly reservedBytes = new Map<number, number>(); // by UID

  /**
   * Charges `bytes` to the user until the krgrun connection closes. Returns false, and charges nothing, if
   * the user would exceed the limit.
   */
  reserve(uid: number, bytes: number, client: Pick<RunClient, 'onceClosed'>): boolean {
    const reserved = this.reservedBytes.get(uid) ?? 0;
    if (reserved + bytes > MAX_BYTES_PER_USER) return false;
    this.reservedBytes.set(uid, reserved + bytes);
    client.onceClosed(() => this.reservedBytes.set(uid, (this.reservedBytes.get(uid) ?? 0) - bytes));
    return true;
  }
}
