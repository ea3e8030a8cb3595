// What the scheduler wants done: together with events.ts its whole contract with the agent.
import type { LoadUpdates, WireEntry } from '../load-exchange/types';
import type { ResourceRequest, IdleNodeReport } from './requests';

/** Move this process there; `migration-finished` tells how it went. At most two are under way at once. */
export interface MigrateDecision {
  readonly kind: 'migrate';
  readonly pid: number;
  readonly target: number;
  /**
   * Without a reservation the target is to decline (`acceptArrival`) when it has more runnable tasks than
   * this by then.
   */
  readonly limitRunnable: number;
  readonly reason: string;
  /** The `id` of the reservation it travels on; undefined when the target holds none. */
  readonly reservation?: number | undefined;
  /** It goes home for its files, and is better kept there. */
  readonly forFiles?: boolean | undefined;
}

/** Send these entries to these peers. With `wantsReply` ask for theirs. */
export interface GossipDecision {
  readonly kind: 'gossip';
  readonly to: readonly number[];
  readonly entries: LoadUpdates;
  readonly wantsReply: boolean;
}

/** Why nothing is done. Given once, when the cause changes, so that it can be logged as it comes. */
export interface NoteDecision {
  readonly kind: 'note';
  readonly reason: string;
}

/**
 * Ask this node to take something in; its answer is to come back as `reserve-answer`, its silence as well.
 */
export interface ReserveDecision extends ResourceRequest {
  readonly kind: 'reserve';
  readonly to: number;
  readonly id: number;
}

/** Our answer to `reserve-asked`. */
export interface ReserveReplyDecision {
  readonly kind: 'reserve-reply';
  readonly to: number;
  readonly id: number;
  readonly granted: boolean;
  readonly runnable: number;
  /** Of a refusal: `busy` or `no-room`. */
  readonly refusalKind?: 'busy' | 'no-room' | undefined;
  readonly reason: string;
  /**
   * Our present load, and nodes that have room as far as we know: what the asker should know for its next
   * question.
   */
  readonly hints: readonly WireEntry[];
}

/** Ask this node for work; its answer is to come back as `steal-answer`, its silence as well. */
export interface StealDecision {
  readonly kind: 'steal';
  readonly to: number;
  readonly id: number;
  readonly report: IdleNodeReport;
}

/** Our answer to `steal-asked`; PID 0: nothing goes. */
export interface StealReplyDecision {
  readonly kind: 'steal-reply';
  readonly to: number;
  readonly id: number;
  readonly pid: number;
  readonly reason: string;
}

/** The program of this `place` is to be born there. */
export interface PlacedDecision {
  readonly kind: 'placed';
  readonly id: number;
  readonly nodeId: number;
  /** The `id` of the reservation it travels on; undefined at home. */
  readonly reservation?: number | undefined;
  /** More runnable tasks there than this and it is no better than here; undefined at home. */
  readonly limitRunnable?: number | undefined;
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
