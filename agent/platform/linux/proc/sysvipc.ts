// Finds the processes that use System V IPC in the agent's IPC namespace, from /proc/sysvipc. The agent
// checks this before a migration.
import { readFileSync } from 'node:fs';
import { attempt } from './proc';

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
 * agent's namespace. The semaphore table contains no PIDs.
 */
export function readIpcUsers(): Map<number, string> {
  const users = new Map<number, string>();
  for (const [table, name, columns] of TABLES) {
    const lines = (attempt(() => readFileSync(`/proc/sysvipc/${table}`, 'latin1')) ?? '')
      .trim()
      .split('\n')
      .slice(1);
    for (const line of lines)
      for (const column of columns) users.set(Number(line.trim().split(/\s+/)[column]), name);
  }
  return users;
}
