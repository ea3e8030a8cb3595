// What /proc knows of System V IPC in the agent's own IPC namespace; part of proc.ts.
import { readFileSync } from 'node:fs';
import { attempt } from './proc';

/**
 * Tables of /proc/sysvipc, and the columns in which they name processes: creator and last user, last sender
 * and receiver.
 */
const TABLES = [
  ['shm', 'System V shared memory', [4, 5]],
  ['msg', 'a System V message queue', [5, 6]],
] as const;

/** What System V IPC remembers of processes. Semaphores remember none. PIDs as the agent sees them. */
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
