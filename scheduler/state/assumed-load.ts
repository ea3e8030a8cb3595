// What must be assumed of a node that was just sent a process, until its own news shows the arrival. Without
// it two decisions in a row would both see the old, low load and overshoot.
import type { LoadEntry } from '../load-exchange/types';

/** One node's assumed load. */
export interface AssumedLoad {
  /** Its load is taken to be at least this many runnable tasks. */
  readonly minRunnable: number;
  /**
   * News sampled from then on, in ms, shows the arrival and is believed; Infinity while the move is under
   * way.
   */
  readonly supersededAtMs: number;
}

export type AssumedLoads = ReadonlyMap<number, AssumedLoad>;

/**
 * The load to reckon with: what the node told or what we sent it, whichever is more. The larger of the two,
 * not the sum: news from the middle of the arrival already holds part of it.
 */
export function assumedRunnable(entry: LoadEntry, reported: number, assumedLoads: AssumedLoads): number {
  const assumed = assumedLoads.get(entry.nodeId);
  if (assumed === undefined || entry.sampledAtMs >= assumed.supersededAtMs) return reported;
  return Math.max(reported, assumed.minRunnable);
}

/**
 * The expectations after deciding to send something to a node that will then have that many runnable tasks.
 */
export function expectArrival(assumedLoads: AssumedLoads, nodeId: number, minRunnable: number): AssumedLoads {
  return new Map(assumedLoads).set(nodeId, { minRunnable, supersededAtMs: Infinity });
}

/** The expectations once the process has arrived: news counts again from `believedFromMs` on. */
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

/** The expectations once a node has said what it has: that counts until news sampled later. */
export function withReportedRunnable(
  assumedLoads: AssumedLoads,
  nodeId: number,
  runnable: number,
  now: number,
): AssumedLoads {
  return new Map(assumedLoads).set(nodeId, { minRunnable: runnable, supersededAtMs: now });
}

/** The expectations once the move has failed: nothing arrived, so the node's word counts at once. */
export function cancelArrival(assumedLoads: AssumedLoads, nodeId: number): AssumedLoads {
  return new Map([...assumedLoads].filter(([other]) => other !== nodeId));
}
