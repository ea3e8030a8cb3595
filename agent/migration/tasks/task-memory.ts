// The per-user quota of agent memory for tasks, the JavaScript programs that migrate by serializing their
// state. The quota covers all of a user's connections, and counts the states, program bundles and output that
// are in transit or stored for the user's tasks. A user's quota shrinks while other users hold much memory.
import { totalmem } from 'node:os';

const MAX_BYTES_PER_USER = Math.min(1 << 30, totalmem() / 4);
const MAX_TOTAL_BYTES = 1.25 * MAX_BYTES_PER_USER;
/** A user may always hold this much, so that other users cannot end tasks with a small state. */
const GUARANTEED_BYTES = MAX_BYTES_PER_USER / 32;

/**
 * The charge for a message in a send queue, apart from the message's data. Such a message takes a few hundred
 * bytes of the heap. The charge is higher, because the quota is larger than the heap.
 */
export const QUEUED_MESSAGE_BYTES = 4096;

/** The error message for a task that is refused or ended because of the quota. */
export const MEMORY_LIMIT_MESSAGE = `the user's tasks exceed the limit of ${Math.floor(MAX_BYTES_PER_USER / 2 ** 20)} MiB of agent memory, or the part that other users' tasks leave; reduce their state or run fewer tasks`;

/** A running or launching task that occupies agent memory. */
export interface MemoryHolder {
  readonly uid: number;
  readonly bufferedBytes: number;
}

/** Sums the memory that each user's tasks occupy in this agent. */
export class TaskMemoryQuota {
  private readonly holders = new Set<MemoryHolder>();

  add(holder: MemoryHolder): void {
    this.holders.add(holder);
  }

  remove(holder: MemoryHolder): void {
    this.holders.delete(holder);
  }

  /** Counts `holder` until the end of a server's call, for which grpc-js always emits `cancelled`. */
  addForCall(holder: MemoryHolder, call: { once(event: 'cancelled', listener: () => void): unknown }): void {
    this.add(holder);
    call.once('cancelled', () => this.remove(holder));
  }

  /** Returns the user's remaining quota in bytes, which is negative if the quota is exceeded. */
  freeBytesFor(uid: number): number {
    let [ownBytes, otherBytes] = [0, 0];
    for (const holder of this.holders)
      if (holder.uid === uid) ownBytes += holder.bufferedBytes;
      else otherBytes += holder.bufferedBytes;
    return Math.min(MAX_BYTES_PER_USER, Math.max(GUARANTEED_BYTES, MAX_TOTAL_BYTES - otherBytes)) - ownBytes;
  }
}
