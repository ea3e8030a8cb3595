// The scheduler's output: decisions that the agent executes. events.ts defines the scheduler's input.
import type { LoadUpdates, WireEntry } from '../load-exchange/types';
import type { ResourceRequest, IdleNodeReport } from './requests';

/**
 * Migrate a process to the target, and report the result with a `migration-finished` event. The `maxOutbound`
 * setting limits the number of concurrent migrations.
 */
export interface MigrateDecision {
  readonly kind: 'migrate';
  readonly pid: number;
  readonly target: number;
  /**
   * Without a reservation, the target must refuse the process if the target's load exceeds this many runnable
   * threads (see `acceptArrival`).
   */
  readonly limitRunnable: number;
  readonly reason: string;
  /** ID of the reservation for this migration, or undefined if the target has none. */
  readonly reservation?: number | undefined;
  /**
   * True if the process returns to its home node because it mostly waits for files, and should stay there.
   */
  readonly forFiles?: boolean | undefined;
}

/** Send these load reports to these peers. With `wantsReply`, request the peers' reports in return. */
export interface GossipDecision {
  readonly kind: 'gossip';
  readonly to: readonly number[];
  readonly entries: LoadUpdates;
  readonly wantsReply: boolean;
}

/**
 * Explains why no process migrates. The note is emitted only when the cause changes, so the agent can log
 * every note.
 */
export interface NoteDecision {
  readonly kind: 'note';
  readonly reason: string;
}

/**
 * Ask a node to reserve capacity. The agent must report the reply, or a timeout, as a `reserve-response`
 * event.
 */
export interface ReserveDecision extends ResourceRequest {
  readonly kind: 'reserve';
  readonly to: number;
  readonly id: number;
}

/** Send this reply to a `reserve-request` event. */
export interface ReserveReplyDecision {
  readonly kind: 'reserve-reply';
  readonly to: number;
  readonly id: number;
  readonly granted: boolean;
  readonly runnable: number;
  /** Set only for a refusal. */
  readonly refusalKind?: 'busy' | 'no-room' | undefined;
  readonly reason: string;
  /**
   * This node's load report and reports of nodes with a free CPU, which help the requester choose its next
   * target.
   */
  readonly hints: readonly WireEntry[];
}

/** Ask a node for work. The agent must report the reply, or a timeout, as a `steal-response` event. */
export interface StealDecision {
  readonly kind: 'steal';
  readonly to: number;
  readonly id: number;
  readonly report: IdleNodeReport;
}

/** Send this reply to a `steal-request` event. A `pid` of 0 means that no process is sent. */
export interface StealReplyDecision {
  readonly kind: 'steal-reply';
  readonly to: number;
  readonly id: number;
  readonly pid: number;
  readonly reason: string;
}

/** Start the program of the `place` event with this `id` on the node `nodeId`. */
export interface PlacedDecision {
  readonly kind: 'placed';
  readonly id: number;
  readonly nodeId: number;
  /** ID of the reservation on that node. Undefined for a local start, or if reservations are off. */
  readonly reservation?: number | undefined;
  /**
   * The load above which that node is no better than this node, in runnable threads. Undefined for a local
   * start.
   */
  readonly limitRunnable?: number | undefined;
  /** Set if `nodeId` is `NO_NODE`, and a node has refused the program for another reason than the node's load. */
  readonly isRejected?: true | undefined;
  readonly reason: string;
}

export type Decision =
  | MigrateDecision
  | GossipDecision
  | NoteDecision
  | ReserveDecision
  | ReserveReplyDecision
  | StealDecision
  | StealReplyDecision
  | PlacedDecision;

/** The `nodeId` of a `PlacedDecision` for a queued job that must continue to wait. */
export const NO_NODE = 0;
