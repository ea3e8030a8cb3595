// What happens to the failure detector and what it answers: its whole contract with the agent and the
// simulator.

import type { MemberStatus } from '../../../proto/member-status';

export type { MemberStatus };

/**
 * A rumour about a node; precedence.ts says which of two counts. Simulated nodes share these values: never
 * change one.
 */
export interface MemberUpdate {
  /** A small positive integer, below `MAX_NODE_ID`. */
  readonly nodeId: number;
  readonly status: MemberStatus;
  /** Only the node itself makes it larger: to say "I am alive" to who believed otherwise. */
  readonly generation: number;
  /** Larger at each start of the node's agent; 0 while nobody has heard from it. */
  readonly bootEpoch: number;
  /**
   * The kernel's boot id: a new one means that the node was rebooted. Empty while nobody has heard from it.
   */
  readonly bootId: string;
  /** Who says so. Suspicions of different nodes confirm each other. */
  readonly by: number;
}

export interface PingMessage {
  readonly kind: 'ping';
  /** Unique at the sender; the ack names it. */
  readonly seq: number;
  /** The receiver answered the sender's last ping: each hears the other. */
  readonly answered?: boolean;
  readonly updates: readonly MemberUpdate[];
}

export interface AckMessage {
  readonly kind: 'ack';
  readonly seq: number;
  readonly updates: readonly MemberUpdate[];
}

/** Ping `target` for me; answer with an ack of my `seq`, or with a nack when it keeps silent. */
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
 * News that does not wait for a probe to ride on. Only sent while there is any: a quiet cluster sends none.
 */
export interface RumorsMessage {
  readonly kind: 'rumors';
  readonly updates: readonly MemberUpdate[];
}

/** Anti-entropy: everything the sender knows, itself included. */
export interface SyncMessage {
  readonly kind: 'sync';
  readonly wantsReply: boolean;
  readonly members: readonly MemberUpdate[];
}

export type MembershipMessage =
  PingMessage | AckMessage | PingRequestMessage | NackMessage | RumorsMessage | SyncMessage;

export type MembershipEvent =
  /** Time has passed. To be called at `nextDueMs` of the last step, or every 50 to 100 ms. */
  | { readonly kind: 'tick' }
  | { readonly kind: 'message'; readonly from: number; readonly message: MembershipMessage }
  /** The connection to it was reset or refused, not closed in order: it is suspected and probed at once. */
  | { readonly kind: 'reset'; readonly nodeId: number }
  /** All nodes of the configuration; new ones count as alive until proven otherwise. */
  | { readonly kind: 'known'; readonly nodeIds: readonly number[] }
  /** The nodes with which a stream is open (peer-view.ts): rumours, indirect probes and syncs go to these. */
  | { readonly kind: 'peers'; readonly nodeIds: readonly number[] }
  /**
   * We go: announce it. After it only `message` events are answered, so that nobody takes us for dead
   * meanwhile.
   */
  | { readonly kind: 'leave' };

export type MembershipEffect =
  | { readonly kind: 'send'; readonly to: number; readonly message: MembershipMessage }
  | {
      readonly kind: 'changed';
      readonly nodeId: number;
      readonly status: MemberStatus;
      /**
       * Undefined for a node nobody had spoken of. Equal to `status` when only its agent was started anew.
       */
      readonly previous: MemberStatus | undefined;
      /** Its kernel was started anew since it was heard of last. */
      readonly rebooted: boolean;
      /** One sentence without a full stop, about "node 7". */
      readonly reason: string;
    };
