// One agent a node: two would each believe the processes to be theirs alone.
import { execFileSync } from 'node:child_process';
import { openSync } from 'node:fs';
import { join } from 'node:path';

const FLOCK_CONFLICT_STATUS = 1; // exit status of flock(1)

/**
 * Takes the node's place for an agent with this run directory, until this process ends. Throws when another
 * one has it.
 */
export function acquireInstanceLock(runDirectory: string): void {
  // nobody else can open it, and so hold it; the lock is on this open file, which stays
  const file = openSync(join(runDirectory, 'krgd.lock'), 'w', 0o600);
  try {
    execFileSync('flock', ['-n', '3'], { stdio: ['ignore', 'ignore', 'ignore', file] });
  } catch (error) {
    if ((error as { status?: unknown }).status !== FLOCK_CONFLICT_STATUS) throw error;
    throw new Error(`another krgd is already using ${runDirectory}`);
  }
}
