// What a policy is: which process moves where, and where a program is born, by one node's view of the
// cluster.
import type { Candidate } from './candidates';
import type { PolicyConfig, PolicyName } from '../config/config';
import type { Rng } from '../load-exchange/gossip-peers';
import type { PlacementSpec } from '../state/requests';
import type { Offer } from './targets';
import type { ClusterView, StayCause } from './view';

export interface MigrateChoice {
  readonly kind: 'move';
  readonly candidate: Candidate;
  readonly offer: Offer;
  /** How many runnable tasks the target may have, at most, before the process comes, for the move to pay. */
  readonly limitRunnable: number;
  /**
   * This node is stretched so much more than the target would be that the usual wait between moves is not
   * needed.
   */
  readonly urgent: boolean;
  readonly reason: string;
}

export interface StayChoice {
  readonly kind: 'stay';
  readonly cause: StayCause;
  readonly reason: string;
}

export type MigrationChoice = MigrateChoice | StayChoice;

/** A node to ask whether a program may be born there. */
export interface RemoteChoice {
  readonly kind: 'remote';
  readonly target: number;
  readonly limitRunnable: number;
  readonly reason: string;
}

export interface HomeChoice {
  readonly kind: 'home';
  readonly reason: string;
}

export type PlacementChoice = RemoteChoice | HomeChoice;

/** A way of spreading processes: pure functions over one node's view of the cluster. */
export interface Policy {
  readonly name: PolicyName;
  /** Which process moves where now, or why none. */
  readonly chooseMigration: (
    view: ClusterView,
    now: number,
    config: PolicyConfig,
    rng: Rng,
  ) => MigrationChoice;
  /** Where a program is born; `asked` are the nodes that did not take it. */
  readonly choosePlacement: (
    view: ClusterView,
    spec: PlacementSpec,
    triedNodes: readonly number[],
    now: number,
    config: PolicyConfig,
    rng: Rng,
  ) => PlacementChoice;
  /** Programs may be born elsewhere without anybody asking for that. */
  readonly placesRemotely: boolean;
  /** Targets are asked for a reservation before anything moves. */
  readonly reservesFirst: boolean;
  /** Idle nodes ask for work, and are given it. */
  readonly stealsWork: boolean;
  /** News is a reason to decide anew; else only a sample and the end of a move are. */
  readonly reactsToGossip: boolean;
  /** Moves out of a node under way at once. */
  readonly maxOutbound: (config: PolicyConfig) => number;
  /** Least time between two decisions to move, in ms. */
  readonly spacingMs: (urgent: boolean, config: PolicyConfig) => number;
}
