// Ensures that only one agent runs per node. Two agents would each assume exclusive control of the node's
// processes.
import { execFileSync } from 'node:child_process';
import { openSync } from 'node:fs';
import { join } from 'node:path';

const FLOCK_CONFLICT_STATUS = 1; // exit status of flock(1)

/**
 * Locks the run directory until this process exits.
 *
 * @throws if another agent holds the lock
 */
export function acquireInstanceLock(runDirectory: string): void {
  // Mode 0600 prevents other users from opening the file and holding the lock. The lock belongs to this open
  // file description, which is never closed, so the lock outlives the flock(1) child.
  const file = openSync(join(runDirectory, 'krgd.lock'), 'w', 0o600);
  try {
    execFileSync('flock', ['-n', '3'], { stdio: ['ignore', 'ignore', 'ignore', file] });
  } catch (error) {
    if ((error as { status?: unknown }).status !== FLOCK_CONFLICT_STATUS) throw error;
    throw new Error(`another krgd is already using ${runDirectory}`);
  }
}
