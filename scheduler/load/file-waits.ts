// How much of its time a program away waits for its home's files, and when that is too much.

/** What a room has counted, and what came of it. */
export interface FileWaits {
  readonly atMs: number;
  /** In all its life, in ms. */
  readonly waitedMs: number;
  /** Part of the last seconds in which its programs waited, 0 to 1. */
  readonly share: number;
}

/** So long, in ms, the past counts. */
const SMOOTHING_WINDOW_MS = 4_000;
/** Less is not worth a move. */
const MIN_WAIT_SHARE = 0.2;

/** After another look at the count; `last` undefined: the first. */
export function updateFileWaits(last: FileWaits | undefined, waitedMs: number, nowMs: number): FileWaits {
  if (last === undefined || nowMs <= last.atMs) return { atMs: nowMs, waitedMs, share: last?.share ?? 0 };
  const elapsedMs = nowMs - last.atMs;
  const share = Math.min(1, Math.max(0, waitedMs - last.waitedMs) / elapsedMs);
  const weight = Math.min(1, elapsedMs / SMOOTHING_WINDOW_MS);
  return { atMs: nowMs, waitedMs, share: last.share + (share - last.share) * weight };
}

/**
 * Whether a program that computes for `load` of its time waits for longer than that. What was read ahead while it
 * computed it has not waited for.
 */
export function isFileBound(share: number | undefined, load: number): boolean {
  if (share === undefined) return false;
  const waited = Math.min(share, 1 - load);
  return waited >= MIN_WAIT_SHARE && waited > load;
}
