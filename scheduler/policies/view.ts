// The input of the scheduling policies: one node's knowledge of its own load, its processes and the other
// nodes. rules/cluster-view.ts builds the view from the scheduler's state.
import type { RoundTripTimes } from '../load/latency';
import type { CandidateInput } from './candidates';
import type { TargetInput } from './targets';

/** Everything that a policy may base a decision on. Loads are in runnable threads. */
export interface ClusterView extends CandidateInput, TargetInput {
  readonly nodeId: number;
  readonly nodeName: string;
  /** This node's smoothed load, which rises slowly and falls immediately. */
  readonly meanRunnable: number;
  /**
   * This node's load without departing processes. A rise in the last sample counts half. The `balance` policy
   * uses this value to decide whether to migrate processes away.
   */
  readonly sustainedRunnable: number;
  /**
   * This node's load without departing processes, plus reserved load. An additional process would find this
   * load.
   */
  readonly projectedRunnable: number;
  /**
   * When this node last received a placement request, or a reservation request for a new program, in ms.
   * -Infinity if never.
   */
  readonly lastPlacementAtMs: number;
  /** The node that was chosen last, where the round-robin rotation continues. */
  readonly lastChosenNode: number;
  readonly roundTripTimes: RoundTripTimes;
}

/**
 * Why no process migrates. The cause stays the same while the numbers in the reason text change, so that
 * repeated log messages can be suppressed.
 */
export type StayCause =
  'not-loaded' | 'nothing-migratable' | 'no-fresh-reports' | 'no-better-node' | 'policy-none';
