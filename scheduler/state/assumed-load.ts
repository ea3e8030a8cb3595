// Tracks the load that the scheduler assumes for a node to which it has just sent a process, until that
// node's load report shows the arrival. Without the assumption, consecutive decisions would all see the old,
// low load and overload the node.
import type { LoadEntry } from '../load-exchange/types';

/** The assumption about one node's load. */
export interface AssumedLoad {
  /** Lower bound on the node's load, in runnable threads. */
  readonly minRunnable: number;
  /**
   * A report sampled at or after this time replaces the assumption. Infinity while the migration is in
   * progress.
   */
  readonly supersededAtMs: number;
}

export type AssumedLoads = ReadonlyMap<number, AssumedLoad>;

/**
 * Returns the greater of a node's reported load and its assumed load. The values are not added, because a
 * report sampled during the arrival already includes part of the new load.
 */
export function assumedRunnable(entry: LoadEntry, reported: number, assumedLoads: AssumedLoads): number {
  const assumed = assumedLoads.get(entry.nodeId);
  if (assumed === undefined || entry.sampledAtMs >= assumed.supersededAtMs) return reported;
  return Math.max(reported, assumed.minRunnable);
}

/**
 * Assumes that a node has at least `minRunnable` runnable threads, after a decision to send a process there.
 */
export function expectArrival(assumedLoads: AssumedLoads, nodeId: number, minRunnable: number): AssumedLoads {
  return new Map(assumedLoads).set(nodeId, { minRunnable, supersededAtMs: Infinity });
}

/**
 * Records that the process has arrived. Reports sampled at or after `supersededAtMs` replace the assumption.
 */
export function settleArrival(
  assumedLoads: AssumedLoads,
  nodeId: number,
  supersededAtMs: number,
): AssumedLoads {
  const assumed = assumedLoads.get(nodeId);
  return assumed === undefined
    ? assumedLoads
    : new Map(assumedLoads).set(nodeId, { ...assumed, supersededAtMs });
}

/**
 * Records the load that a node gave in a direct reply. The value applies until a report sampled at or after
 * `now` arrives.
 */
export function withReportedRunnable(
  assumedLoads: AssumedLoads,
  nodeId: number,
  runnable: number,
  now: number,
): AssumedLoads {
  return new Map(assumedLoads).set(nodeId, { minRunnable: runnable, supersededAtMs: now });
}

/** Drops the assumption after a failed migration, so that the node's reported load applies immediately. */
export function cancelArrival(assumedLoads: AssumedLoads, nodeId: number): AssumedLoads {
  return new Map([...assumedLoads].filter(([other]) => other !== nodeId));
}
