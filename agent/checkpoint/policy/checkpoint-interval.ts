// How often a running program is worth saving: Young's formula of 1974, with what saves cost it and how often its
// node dies. Pure.

const DAY_MS = 24 * 3_600_000;
const PRIOR_UPTIME_DAYS = 30; // before anything is known of a node
const MIN_INTERVAL_MS = 5 * 60_000;
const MAX_INTERVAL_MS = 30 * 60_000; // people hate to lose an hour more than to pay a thousandth

/** What a node has been through. */
export interface NodeHistory {
  readonly upMs: number;
  /** How often it went without notice: power, kernel, network for good. */
  readonly failures: number;
}

/** The mean time between two deaths of a node: those that died before do so again. */
export function meanTimeBetweenFailuresMs({ upMs, failures }: NodeHistory): number {
  return (upMs + PRIOR_UPTIME_DAYS * DAY_MS) / (failures + 1);
}

/** The time from one save to the next, in ms. `costMs`: for how long one holds the program up. */
export function checkpointIntervalMs(costMs: number, history: NodeHistory): number {
  return Math.min(
    MAX_INTERVAL_MS,
    Math.max(MIN_INTERVAL_MS, Math.sqrt(2 * costMs * meanTimeBetweenFailuresMs(history))),
  );
}
