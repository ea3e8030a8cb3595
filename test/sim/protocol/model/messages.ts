// The messages, events, effects and disk records of the migration protocol model (step.ts). The real agent
// uses gRPC calls for the requests and replies, and function calls for the effects.
//
// The home node, where a process tree started, coordinates each migration from a source to a target. A
// "guest" is a migrated tree, and its "deputy" is the stand-in that remains on the home node.
import type { RefusalKind } from '../../../../proto/errors';
import type { HomeAnswer, TreeRef } from '../../../../agent/migration/protocol/types';

/**
 * Requests sent to the home node are `migrate` (from any node), `where` (from a node that is unsure whether
 * its copy of a tree is still valid) and `exited` (from the guest's node). The source sends `images` to the
 * target. The home node sends all other requests, including `join`, its heartbeat to a guest's node, and
 * `end`, which kills a guest.
 */
export type RequestKind =
  | 'migrate'
  | 'describe'
  | 'prepare'
  | 'dump'
  | 'images'
  | 'restore'
  | 'resume'
  | 'discard'
  | 'thaw'
  | 'abort'
  | 'join'
  | 'end'
  | 'where'
  | 'exited';

export interface ProtocolRequest {
  readonly kind: RequestKind;
  /** Unique for the requesting node, even across agent restarts. */
  readonly id: number;
  readonly tree: TreeRef;
  /** The target node for `migrate` and `dump`; the source node for `prepare`. */
  readonly peer?: number;
  /** For `dump`: the generation that the tree will have on the target. */
  readonly targetGeneration?: number;
  /**
   * For `migrate` and `prepare`: the load limit from `MigrateDecision`, which the protocol only passes along.
   */
  readonly limitRunnable?: number;
}

export interface ProtocolReply {
  readonly kind: 'reply';
  readonly to: RequestKind;
  readonly id: number;
  readonly pid: number;
  readonly ok: boolean;
  readonly refusalKind?: RefusalKind;
  readonly reason: string;
  /** Set in the reply to `where`. */
  readonly answer?: HomeAnswer;
}

export type ProtocolMessage = ProtocolRequest | ProtocolReply;

/**
 * Operations that take time or can fail. The simulator follows each with a `done` event, unless the agent
 * crashes first.
 */
export type Work = 'freeze' | 'dump' | 'restore' | 'become-deputy';

export type ProtocolEvent =
  | { readonly kind: 'tick' }
  /**
   * A message has arrived. `refusal` is set if this node declines a `prepare` or `describe` request for a
   * reason outside the protocol, such as load, memory or files.
   */
  | {
      readonly kind: 'message';
      readonly from: number;
      readonly message: ProtocolMessage;
      readonly refusal?: { readonly refusalKind: RefusalKind; readonly reason: string };
    }
  /** A caller on this node requests the migration of a tree. A `moved` effect reports the result. */
  | {
      readonly kind: 'move';
      readonly pid: number;
      readonly home: number;
      readonly target: number;
      readonly limitRunnable?: number;
    }
  | {
      readonly kind: 'done';
      readonly work: Work;
      readonly tree: TreeRef;
      readonly ok: boolean;
      readonly reason?: string;
    }
  /**
   * A guest on this node has exited. The exit of a process that never migrated does not involve the protocol.
   */
  | { readonly kind: 'exited'; readonly pid: number }
  /** The tree's deputy, or its frozen original process, was killed on the home node. */
  | { readonly kind: 'killed-at-home'; readonly pid: number }
  /**
   * The shim (the parent process) of a paused or running copy on this node has died, and the copy with it.
   */
  | { readonly kind: 'died'; readonly pid: number; readonly generation: number };

/** The reason for discarding a copy of a process tree. */
export type EndReason =
  'moved' | 'given-up' | 'home-lost' | 'unknown-at-home' | 'ended-at-home' | 'left-over';

/**
 * An action for the simulator to execute. Effects run in order, and the agent can crash or the node can lose
 * power between any two effects.
 */
export type ProtocolEffect =
  | { readonly kind: 'send'; readonly to: number; readonly message: ProtocolMessage }
  /**
   * Writes a record, or deletes it if `record` is undefined. The change survives an agent crash before the
   * next effect.
   */
  | { readonly kind: 'persist'; readonly store: 'homes'; readonly pid: number; readonly record: undefined }
  | {
      readonly kind: 'persist';
      readonly store: 'frozen';
      readonly pid: number;
      readonly record: FrozenRecord | undefined;
    }
  | {
      readonly kind: 'persist';
      readonly store: 'guests';
      readonly pid: number;
      readonly record: GuestRecord | undefined;
    }
  /**
   * The commit point: writes the home record so that it survives a power loss.
   */
  | { readonly kind: 'commit'; readonly tree: TreeRef; readonly record: HomeRecord }
  /**
   * `freeze` and `dump` act on the source's copy, `restore` creates the target's copy, and `become-deputy`
   * converts the frozen original. `peer` is the other node of the migration. Followed by a `done` event.
   */
  | {
      readonly kind: 'freeze' | 'dump' | 'restore' | 'become-deputy';
      readonly tree: TreeRef;
      readonly peer: number;
    }
  /**
   * `thaw` resumes a frozen copy, `run` starts a paused copy, and `suspend` freezes a running copy. All three
   * are idempotent.
   */
  | { readonly kind: 'thaw' | 'run' | 'suspend'; readonly tree: TreeRef }
  /** Kills the copy in any state, without reporting an exit. */
  | { readonly kind: 'discard'; readonly tree: TreeRef; readonly endReason: EndReason }
  /** Ends the deputy: with the guest's exit status for `exited`, and otherwise as if it had been killed. */
  | {
      readonly kind: 'end-deputy';
      readonly pid: number;
      readonly endReason: 'exited' | 'lost' | 'remote-lost';
    }
  /** Reports the result of a migration to the caller that requested the migration. */
  | {
      readonly kind: 'moved';
      readonly pid: number;
      readonly target: number;
      readonly ok: boolean;
      readonly refusalKind?: RefusalKind;
      readonly reason: string;
    };

/**
 * The home node's record of a tree's location, stored as by agent/platform/daemon/record-store.ts. `source`
 * is the tree's previous node.
 */
export interface HomeRecord {
  readonly node: number;
  readonly generation: number;
  readonly source: number;
}

export interface FrozenRecord {
  readonly tree: TreeRef;
  readonly home: number;
  readonly target: number;
  readonly targetGeneration: number;
  readonly isOriginal: boolean;
}

export interface GuestRecord {
  readonly tree: TreeRef;
  readonly home: number;
  readonly isPaused: boolean;
  /** Whether the guest is frozen until its home node responds again. */
  readonly isSuspended?: boolean;
}

/** The persistent records that an agent reads at startup, by PID. */
export interface Disk {
  readonly homes: ReadonlyMap<number, HomeRecord>;
  readonly frozen: ReadonlyMap<number, FrozenRecord>;
  readonly guests: ReadonlyMap<number, GuestRecord>;
}

/**
 * A copy of a process as the node's kernel sees it. In state `exited`, the copy's shim (its parent) still
 * holds the exit status.
 */
export interface KernelCopy {
  readonly pid: number;
  readonly generation: number;
  readonly state: 'running' | 'frozen' | 'paused' | 'deputy' | 'exited';
}
