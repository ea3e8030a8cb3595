// Types for the load reports that the nodes' schedulers exchange by gossip, and for the table in which each
// node keeps the reports.

import type { Capacity } from '../load/samples';

/**
 * Whether a node accepts processes from other nodes:
 * - `open`: accepts processes.
 * - `blocked`: accepts no guests (processes that started on another node).
 * - `draining`: accepts no guests, and is migrating its processes away.
 * - `quiet`: accepts manual migrations, but hides its load and so receives no automatic migrations.
 * - `no-criu`: has no usable CRIU, and so neither sends nor accepts migrations.
 * - `in-use`, `reclaimed`: a workstation that accepts no guests, because its owner is active or has run
 *   `krgadm reclaim`.
 */
export type Admission = 'open' | 'blocked' | 'draining' | 'quiet' | 'no-criu' | 'in-use' | 'reclaimed';

/** The load report that a node publishes about itself. Loads are in runnable threads. */
export interface NodeReport extends Capacity {
  readonly nodeId: number;
  readonly name: string;
  /**
   * Increases at each start of the node's agent. A node's reports are ordered by `bootEpoch`, then by `seq`.
   */
  readonly bootEpoch: number;
  readonly seq: number;
  /** Smoothed load that rises immediately and falls slowly. */
  readonly upperRunnable: number;
  /** The latest unsmoothed load, excluding `reserved`. */
  readonly runnable: number;
  /** Load that the node has agreed to accept and that its samples do not show yet. */
  readonly reserved: number;
  /**
   * The highest CPU time used by any process that may leave the node, in ms. That process would gain most
   * from migrating. 0 if no process may leave.
   */
  readonly exportAgeMs: number;
  readonly freeMemoryBytes: number;
  readonly totalMemoryBytes: number;
  /**
   * The node's agent has recently been slow, according to the health score of its failure detector (SWIM's
   * Lifeguard extension).
   */
  readonly degraded: boolean;
  /** The node has an interactive user. */
  readonly interactive: boolean;
  readonly admission: Admission;
}

/**
 * A report as sent over the network. The entry carries an age instead of a timestamp, so clocks need not
 * agree.
 */
export interface WireEntry extends NodeReport {
  /** Time since the report was sampled, according to the sender. */
  readonly ageMs: number;
}

/**
 * The reports of one gossip message: either decoded entries, or a `GossipWindow`, which lets ten thousand
 * simulated nodes exchange parts of their tables without copying.
 */
export type LoadUpdates = Pick<readonly WireEntry[], 'length' | typeof Symbol.iterator>;

/** A report in the load table, with its sample time in ms on this node's clock. */
export interface LoadEntry extends NodeReport {
  readonly sampledAtMs: number;
}

/** Load reports by node ID. Iteration yields the freshest report first. */
export type LoadTable = Pick<
  ReadonlyMap<number, LoadEntry>,
  'get' | 'has' | 'size' | 'keys' | 'values' | typeof Symbol.iterator
>;
