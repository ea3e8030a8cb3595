// How much of an agent's memory the tasks of one user may have, over all his calls: states and programs on
// their way, and what is kept of them.
import { totalmem } from 'node:os';

const MAX_BYTES_PER_USER = Math.min(1 << 30, totalmem() / 4);

/** Why a task ends or does not begin. */
export const MEMORY_LIMIT_MESSAGE = `the user's tasks exceed the limit of ${Math.floor(MAX_BYTES_PER_USER / 2 ** 20)} MiB of agent memory; reduce their state or run fewer tasks`;

/** A task, or what will be one. */
export interface MemoryHolder {
  readonly uid: number;
  readonly bufferedBytes: number;
}

export class TaskMemoryQuota {
  private readonly holders = new Set<MemoryHolder>();

  add(holder: MemoryHolder): void {
    this.holders.add(holder);
  }

  remove(holder: MemoryHolder): void {
    this.holders.delete(holder);
  }

  /** How many bytes more a user may have; negative when he has too much. */
  freeBytesFor(uid: number): number {
    let freeBytes = MAX_BYTES_PER_USER;
    for (const holder of this.holders) if (holder.uid === uid) freeBytes -= holder.bufferedBytes;
    return freeBytes;
  }
}
