// What one node knows when it decides: itself, its processes and the others.
import type { CandidateInput } from './candidates';
import type { TargetInput } from './targets';

/** All the rules look at. */
export interface ClusterView extends CandidateInput, TargetInput {
  readonly nodeId: number;
  readonly nodeName: string;
  /** This node's smoothed runnable tasks, the filter that rises slowly and falls at once. */
  readonly meanRunnable: number;
  /** This node's runnable tasks that stay, of a rise in the last sample half: what `balance` sheds by. */
  readonly sustainedRunnable: number;
  /**
   * This node's runnable tasks that stay, with what it has promised to take in: what it has when one more
   * comes.
   */
  readonly projectedRunnable: number;
  /**
   * When somebody last asked where a program is to be born, or for room for one here, in ms; -Infinity:
   * never.
   */
  readonly lastPlacementAtMs: number;
  /** The node whose turn was last. */
  readonly lastChosenNode: number;
}

/** Why nothing moves: a word that stays the same while the numbers in its sentence change. */
export type StayCause =
  'not-loaded' | 'nothing-migratable' | 'no-fresh-reports' | 'no-better-node' | 'policy-none';
