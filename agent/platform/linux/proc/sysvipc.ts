// Finds the processes that use System V IPC in the agent's IPC namespace, from /proc/sysvipc. The agent
// checks this before a migration. Each function throws `TooLargeForMainThread` for a large table.
import { mainThreadLimit, TooLargeForMainThread } from '../../daemon/worker-jobs';
import { readProcTable } from './read-text';

// About 1000 objects. Any user can create 32,000 of each kind.
const MAX_TABLE_BYTES = 128 << 10;

/**
 * Each entry has a table in /proc/sysvipc, a description, and the columns that contain PIDs: the creator and
 * last user of shared memory, and the last sender and receiver of a queue.
 */
const TABLES = [
  ['shm', 'System V shared memory', [4, 5]],
  ['msg', 'a System V message queue', [5, 6]],
] as const;

/**
 * Maps each PID that a System V IPC object mentions to a description of the object. The PIDs are in the
 * agent's namespace. The semaphore table contains no PIDs; see `readSemaphoreSets`.
 */
export function readIpcUsers(): Map<number, string> {
  const users = new Map<number, string>();
  for (const [table, name, columns] of TABLES)
    for (const row of readTable(table)) for (const column of columns) users.set(Number(row[column]), name);
  return users;
}

/** A set of System V semaphores. */
export interface SemaphoreSet {
  readonly id: string;
  /** The UID of the set's creator. */
  readonly creator: number;
  /** The time of the creation or of the last change, in seconds since the epoch. */
  readonly changedS: number;
}

export function readSemaphoreSets(): SemaphoreSet[] {
  return readTable('sem').map((row) => ({
    id: row[1] ?? '',
    creator: Number(row[6]),
    changedS: Math.max(Number(row[8]), Number(row[9])),
  }));
}

function readTable(table: string): string[][] {
  const text = readProcTable(`/proc/sysvipc/${table}`, mainThreadLimit(MAX_TABLE_BYTES));
  if (text === undefined) throw new TooLargeForMainThread();
  const [, ...lines] = text.trim().split('\n');
  return lines.map((line) => line.trim().split(/\s+/));
}
