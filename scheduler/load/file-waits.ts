// Measures how much of its time a migrated process waits for files, which homefs fetches over the network
// from the process's home node. The agent on the remote node updates the measurement, and rules/file-waits.ts
// sends file-bound processes home.

/**
 * The file wait counter of one sandbox (the namespaces in which guests see their home's files), and its
 * smoothed rate.
 */
export interface FileWaits {
  readonly atMs: number;
  /** Total wait time since the sandbox was created. */
  readonly waitedMs: number;
  /** Fraction of the last few seconds that the sandbox's processes spent waiting, from 0 to 1. */
  readonly share: number;
}

/** Time constant of the moving average. */
const SMOOTHING_WINDOW_MS = 4_000;
/** A smaller fraction of waiting time does not justify a migration. */
const MIN_WAIT_SHARE = 0.2;

/**
 * Updates the moving average with a new reading of the counter. `last` is undefined for the first reading.
 */
export function updateFileWaits(last: FileWaits | undefined, waitedMs: number, nowMs: number): FileWaits {
  if (last === undefined || nowMs <= last.atMs) return { atMs: nowMs, waitedMs, share: last?.share ?? 0 };
  const elapsedMs = nowMs - last.atMs;
  const share = Math.min(1, Math.max(0, waitedMs - last.waitedMs) / elapsedMs);
  const weight = Math.min(1, elapsedMs / SMOOTHING_WINDOW_MS);
  return { atMs: nowMs, waitedMs, share: last.share + (share - last.share) * weight };
}

/**
 * Returns whether a process spends more time waiting for files than computing, and waits for at least
 * `MIN_WAIT_SHARE` of its time. The wait is capped at `1 - load`, because read-ahead that overlaps with
 * computation does not delay the process.
 *
 * @param share the fraction of time spent waiting for files, or undefined if the files are local
 * @param load the fraction of time spent computing
 */
export function isFileBound(share: number | undefined, load: number): boolean {
  if (share === undefined) return false;
  const waited = Math.min(share, 1 - load);
  return waited >= MIN_WAIT_SHARE && waited > load;
}
