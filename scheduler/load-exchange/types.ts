// What nodes tell of themselves and of each other, and what a board is to those who read it. Types only.

import type { Capacity } from '../load/samples';

/**
 * Whether a node takes in processes: `blocked` takes no guests, `draining` takes none and is being emptied,
 * `quiet` takes what people send and tells nothing of its load, so that nothing comes by itself.
 */
export type Admission = 'open' | 'blocked' | 'draining' | 'quiet';

/** What a node tells about itself. */
export interface NodeReport extends Capacity {
  readonly nodeId: number;
  readonly name: string;
  /** Orders the reports of one node: larger at each start of its agent, then by `seq` within one run. */
  readonly bootEpoch: number;
  readonly seq: number;
  /** Its smoothed runnable tasks, the filter that rises at once and falls slowly. */
  readonly upperRunnable: number;
  /** Its runnable tasks as well as it knows them, unsmoothed; without what is promised (`reserved`). */
  readonly runnable: number;
  /** Runnable tasks that it has promised to take in and that are not there yet. */
  readonly reserved: number;
  /** CPU time used by the one of its processes that would gain most by leaving, in ms; 0: none may leave. */
  readonly exportAgeMs: number;
  readonly freeMemoryBytes: number;
  readonly totalMemoryBytes: number;
  /** Its agent has reason to doubt itself (Lifeguard): it was late lately. */
  readonly degraded: boolean;
  /** Somebody sits at it. */
  readonly interactive: boolean;
  readonly admission: Admission;
}

/** A report on the wire. Ages travel, not times of day: no two clocks need to agree. */
export interface WireEntry extends NodeReport {
  /** Milliseconds since the report was sampled, as the sender knows it. */
  readonly ageMs: number;
}

/**
 * What is told at once: the entries of a message as it came, or a part of a board that ten thousand nodes of
 * a simulation pass on without copying it.
 */
export type LoadUpdates = Pick<readonly WireEntry[], 'length' | typeof Symbol.iterator>;

/** A report on the board, with the time it was sampled on this node's own clock, in ms. */
export interface LoadEntry extends NodeReport {
  readonly sampledAtMs: number;
}

/** News by node, the freshest first. */
export type LoadTable = Pick<
  ReadonlyMap<number, LoadEntry>,
  'get' | 'has' | 'size' | 'keys' | 'values' | typeof Symbol.iterator
>;
