// The interface that every scheduling policy implements. From one node's view of the cluster, a policy
// chooses which process migrates to which node, and where a new program starts. The code in scheduler/rules
// turns these choices into reservations and migrations.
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
  /** The highest load that the target may have before the arrival, for the migration to pay off. */
  readonly limitRunnable: number;
  /**
   * Passed to `spacingMs`. The `mosix` policy sets the flag if this node is much more loaded than the target,
   * and then shortens the interval between migrations.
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

/** A node to ask whether the new program may start there. */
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

/** A load-balancing strategy, as pure functions of one node's view of the cluster. */
export interface Policy {
  readonly name: PolicyName;
  /** Chooses the next process to migrate and its target, or explains why no process migrates. */
  readonly chooseMigration: (
    view: ClusterView,
    now: number,
    config: PolicyConfig,
    rng: Rng,
  ) => MigrationChoice;
  /** Chooses where a new program starts. `triedNodes` have already refused the program. */
  readonly choosePlacement: (
    view: ClusterView,
    spec: PlacementSpec,
    triedNodes: readonly number[],
    now: number,
    config: PolicyConfig,
    rng: Rng,
  ) => PlacementChoice;
  /** Whether the policy may start a program on another node without the user requesting the best node. */
  readonly placesRemotely: boolean;
  /** Whether capacity is reserved on the target before a migration or a remote launch. */
  readonly reservesFirst: boolean;
  /** Whether idle nodes request work and loaded nodes grant such requests. */
  readonly stealsWork: boolean;
  /**
   * Whether incoming gossip triggers a decision. Otherwise only local events, such as a sample or a completed
   * migration, do.
   */
  readonly reactsToGossip: boolean;
  /** Maximum number of concurrent migrations from one node. */
  readonly maxOutbound: (config: PolicyConfig) => number;
  /** Minimum time between two migration decisions, in ms. */
  readonly spacingMs: (urgent: boolean, config: PolicyConfig) => number;
}
