// What a move costs the process that moves: the time it stands still and the time its memory needs, both
// learnt from moves that were made.

/**
 * What a small program stands still for in a move, whatever its memory, in ms, until one was measured: the
 * median gap of docs/performance.md, rounded up.
 */
export const DEFAULT_FIXED_COST_MS = 100;

/**
 * The expected cost in ms: the fixed part and the time its memory needs for the way. All of that time, for
 * with post-copy the process waits for pages, and with pre-copy it shares the machine with its own copying.
 */
export function estimateMigrationCostMs(
  rssBytes: number,
  bandwidthBytesPerS: number,
  fixedMs = DEFAULT_FIXED_COST_MS,
): number {
  return fixedMs + (1000 * rssBytes) / bandwidthBytesPerS;
}

const EWMA_WEIGHT = 3 / 8; // the part a measurement has in the mean, as for loads
const MAX_DOWNTIME_SAMPLE_MS = 10_000; // one move that met a stuck machine must not keep everything where it is

/**
 * The fixed part in ms after a move whose unit stood still for `frozenMs`; 0: it did not move, and nothing is
 * learnt.
 */
export function updateFixedCostMs(old: number, downtimeMs: number): number {
  return downtimeMs > 0 ? old + EWMA_WEIGHT * (Math.min(downtimeMs, MAX_DOWNTIME_SAMPLE_MS) - old) : old;
}

/**
 * Taken for true until something was sent, in bytes a second: about a gigabit network, the slowest that
 * clusters are built with. Too low a figure only means post-copy where a unit might have been held.
 */
export const DEFAULT_BYTES_PER_S = 100 << 20;
/** Below this the time is that of a few messages, not of the bytes. */
export const MIN_SAMPLE_BYTES = 8 << 20;

/** The mean after a transfer; `old`: the one before, undefined when there was none. */
export function updateBandwidth(old: number | undefined, bytes: number, ms: number): number | undefined {
  if (bytes < MIN_SAMPLE_BYTES || !(ms > 0)) return old;
  const measured = (1000 * bytes) / ms;
  return old === undefined ? measured : old + EWMA_WEIGHT * (measured - old);
}
