// Computes how often a job (a process tree that krg checkpoints periodically) should be checkpointed. The
// interval follows Young's formula (1974), which weighs the cost of a checkpoint against the node's failure
// rate. The functions are pure; agent/checkpoint/jobs/jobs.ts calls them on the job's home node.

const DAY_MS = 24 * 3_600_000;
const PRIOR_UPTIME_DAYS = 30; // assumed MTBF of a node with no history
const MIN_INTERVAL_MS = 5 * 60_000;
// Users mind losing an hour of work more than they mind an overhead of 0.1%.
const MAX_INTERVAL_MS = 30 * 60_000;

/** A node's uptime and failure count, accumulated over all boots. */
export interface NodeHistory {
  readonly upMs: number;
  /** Number of unclean shutdowns, such as a power loss or a kernel crash. */
  readonly failures: number;
}

/**
 * Estimates a node's mean time between failures (MTBF). The estimate starts from a prior of 30 days and falls
 * with each recorded failure, because a node that has failed is likely to fail again.
 */
export function meanTimeBetweenFailuresMs({ upMs, failures }: NodeHistory): number {
  return (upMs + PRIOR_UPTIME_DAYS * DAY_MS) / (failures + 1);
}

/**
 * Returns the interval between two checkpoints in ms: `sqrt(2 * costMs * MTBF)`, clamped to the range from 5
 * to 30 minutes.
 *
 * @param costMs the downtime that one checkpoint causes
 */
export function checkpointIntervalMs(costMs: number, history: NodeHistory): number {
  return Math.min(
    MAX_INTERVAL_MS,
    Math.max(MIN_INTERVAL_MS, Math.sqrt(2 * costMs * meanTimeBetweenFailuresMs(history))),
  );
}
