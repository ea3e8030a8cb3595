// The messages, events and effects of the SWIM failure detector. These types are the detector's whole
// interface to the agent and the simulator.

import type { MemberStatus } from '../../../proto/member-status';

export type { MemberStatus };

/**
 * A statement about one node's status. precedence.ts decides which of two updates wins. Never modify an
 * update, because simulated nodes share these objects.
 */
export interface MemberUpdate {
  /** A small positive integer, below `MAX_NODE_ID`. */
  readonly nodeId: number;
  readonly status: MemberStatus;
  /**
   * SWIM's incarnation number. Only the node itself increments the number, to refute a suspicion or a report
   * of its death.
   */
  readonly incarnation: number;
  /** Increases at each start of the node's agent. 0 until some node has heard from the agent. */
  readonly bootEpoch: number;
  /**
   * The kernel's boot ID. A changed value means that the node rebooted. Empty until some node has heard from
   * the agent.
   */
  readonly bootId: string;
  /** The node that originated this update. Suspicions from different nodes confirm each other. */
  readonly by: number;
}

export interface PingMessage {
  readonly kind: 'ping';
  /** Sequence number, unique per sender. The ack repeats it. */
  readonly seq: number;
  /** True if the receiver acked the sender's previous ping, which proves that both directions work. */
  readonly answered?: boolean;
  readonly updates: readonly MemberUpdate[];
}

export interface AckMessage {
  readonly kind: 'ack';
  readonly seq: number;
  /** Set on receipt if the sender may vouch only for itself: the one target whose probe the ack can complete. */
  readonly onlyTarget?: number;
  readonly updates: readonly MemberUpdate[];
}

/**
 * Requests an indirect probe. The receiver pings `target`, then replies with an ack for `seq`, or with a nack
 * if the target does not respond.
 */
export interface PingRequestMessage {
  readonly kind: 'ping-req';
  readonly seq: number;
  readonly target: number;
  readonly updates: readonly MemberUpdate[];
}

export interface NackMessage {
  readonly kind: 'nack';
  readonly seq: number;
  readonly target: number;
  readonly updates: readonly MemberUpdate[];
}

/**
 * Carries updates without waiting for a probe to piggyback on. A cluster with no status changes sends no such
 * messages.
 */
export interface RumorsMessage {
  readonly kind: 'rumors';
  readonly updates: readonly MemberUpdate[];
}

/**
 * A full state exchange (anti-entropy): the sender's whole member table, including the sender's own entry.
 */
export interface SyncMessage {
  readonly kind: 'sync';
  readonly wantsReply: boolean;
  readonly members: readonly MemberUpdate[];
}

export type MembershipMessage =
  PingMessage | AckMessage | PingRequestMessage | NackMessage | RumorsMessage | SyncMessage;

export type MembershipEvent =
  /** Runs the timers. Send this event at the last step's `nextDueMs`, or every 50 to 100 ms. */
  | { readonly kind: 'tick' }
  | { readonly kind: 'message'; readonly from: number; readonly message: MembershipMessage }
  /**
   * The connection to the node was reset or refused, as opposed to closed gracefully. Unless the node is
   * dead or has left, the node is immediately suspected and probed.
   */
  | { readonly kind: 'reset'; readonly nodeId: number }
  /** The complete list of configured nodes. New nodes count as alive until a probe fails. */
  | { readonly kind: 'known'; readonly nodeIds: readonly number[] }
  /**
   * The nodes to which a stream is open (see peer-view.ts). Rumors, indirect probe requests and state
   * exchanges go to these nodes.
   */
  | { readonly kind: 'peers'; readonly nodeIds: readonly number[] }
  /**
   * Announces that this node is leaving. Afterwards the detector handles only `message` events, so that it
   * still acks pings and is not declared dead during shutdown.
   */
  | { readonly kind: 'leave' };

export type MembershipEffect =
  | { readonly kind: 'send'; readonly to: number; readonly message: MembershipMessage }
  | {
      readonly kind: 'changed';
      readonly nodeId: number;
      readonly status: MemberStatus;
      /**
       * The previous status, or undefined if the node was unknown. Equal to `status` if the only change is a
       * restart of the node's agent.
       */
      readonly previous: MemberStatus | undefined;
      /** True if the node's boot ID has changed since the previous update. */
      readonly rebooted: boolean;
      /** Human-readable explanation without a final period. Nodes appear by ID, as in "node 7". */
      readonly reason: string;
    };
