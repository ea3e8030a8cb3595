// Repeats a preflight that may have raced with the running program. The scan of a running tree is not atomic.
// If a process forks, connects or closes a descriptor between two steps, the facts are inconsistent.
import type { Refusal, RefusalCode } from '../../../proto/errors';

const RACE_CODES: ReadonlySet<string | undefined> = new Set<RefusalCode>([
  'connected-to-local-process',
  'terminal-hung-up',
  'unknown-socket',
]);
/** Python's fork server, under load, raced with 6 of 40 scans. */
const MAX_SCANS = 10;

/**
 * Returns the first result of `scan` that a race cannot explain, or else the last result.
 *
 * @param scan must refresh the process table, because a new child may hold the peer of a socket
 */
export async function repeatRacedScan<T>(
  scan: () => Promise<T>,
  refusalOf: (result: T) => Refusal | undefined,
): Promise<T> {
  for (let count = 1; ; count++) {
    const result = await scan();
    if (count === MAX_SCANS || !RACE_CODES.has(refusalOf(result)?.code)) return result;
  }
}
