// Estimates the time that a migration costs the migrating process: a fixed downtime plus the transfer time of
// its memory. The agent learns both the downtime and the bandwidth from completed migrations, and the
// scheduler weighs the cost against the gain.

/**
 * Downtime assumed until a migration has been measured, independent of memory size. The value is the median
 * downtime of a small program in docs/reference/performance.md, rounded up.
 */
export const DEFAULT_FIXED_COST_MS = 100;

/**
 * Returns the expected cost in ms: the fixed downtime plus the transfer time of the memory. The whole
 * transfer time counts in every mode. With post-copy the process waits for pages, and with pre-copy the
 * process competes with the copying for the machine.
 */
export function estimateMigrationCostMs(
  rssBytes: number,
  bandwidthBytesPerS: number,
  fixedMs = DEFAULT_FIXED_COST_MS,
): number {
  return fixedMs + (1000 * rssBytes) / bandwidthBytesPerS;
}

const EWMA_WEIGHT = 3 / 8; // weight of a new measurement, as in the load smoothing of load.ts
// Caps each measurement, so that one migration to a hung machine does not make all migrations look too
// costly.
const MAX_DOWNTIME_SAMPLE_MS = 10_000;

/**
 * Updates the moving average of the fixed cost with a measured downtime, in ms. A downtime of 0 means that no
 * migration took place, and is ignored.
 */
export function updateFixedCostMs(old: number, downtimeMs: number): number {
  return downtimeMs > 0 ? old + EWMA_WEIGHT * (Math.min(downtimeMs, MAX_DOWNTIME_SAMPLE_MS) - old) : old;
}

/**
 * Bandwidth assumed until a transfer has been measured. The value is about that of gigabit Ethernet, which is
 * slow for a cluster. An underestimate errs on the side of caution: migrations appear more costly, and
 * post-copy may be selected where a plain copy would have sufficed.
 */
export const DEFAULT_BYTES_PER_S = 100 << 20;
/** Smaller transfers are not measured, because message latency dominates their duration. */
export const MIN_SAMPLE_BYTES = 8 << 20;

/**
 * Updates the moving average of the bandwidth, in bytes per second, with a transfer of `bytes` that took
 * `ms`. The average is undefined until a large enough transfer has been measured.
 */
export function updateBandwidth(old: number | undefined, bytes: number, ms: number): number | undefined {
  if (bytes < MIN_SAMPLE_BYTES || !(ms > 0)) return old;
  const measured = (1000 * bytes) / ms;
  return old === undefined ? measured : old + EWMA_WEIGHT * (measured - old);
}
