// Messages and effects of a node in the model of a hand-off (step.ts). The agent has gRPC calls for the
// requests and replies, and functions for the effects.
import type { RefusalKind } from '../../../../proto/errors';
import type { HomeAnswer, TreeRef } from '../../../../agent/migration/protocol/types';

/**
 * `migrate` goes to the home; `where` from a node in doubt to the home; `exited` from a host to the home;
 * `images` from source to target; all others from the home.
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
  /** Unique at the asker, also over restarts. */
  readonly id: number;
  readonly tree: TreeRef;
  /** migrate, dump: the target; prepare: the source. */
  readonly peer?: number;
  /** migrate, prepare: as in `MigrateDecision`; the hand-off only carries it. */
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
  /** Of `where`. */
  readonly answer?: HomeAnswer;
}

export type ProtocolMessage = ProtocolRequest | ProtocolReply;

/** Work that takes time or can fail: the engine answers each with a `done`, unless the agent dies before. */
export type Work = 'freeze' | 'dump' | 'restore' | 'become-deputy' | 'commit';

export type ProtocolEvent =
  | { readonly kind: 'tick' }
  /**
   * `refusal`: of a prepare or describe that this node declines for reasons the hand-off knows nothing of
   * (load, memory, files).
   */
  | {
      readonly kind: 'message';
      readonly from: number;
      readonly message: ProtocolMessage;
      readonly refusal?: { readonly refusalKind: RefusalKind; readonly reason: string };
    }
  /** Somebody here wants a unit of `home` to move; ends with `moved`. */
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
  /** A body has ended by itself here. (An original that never moved ends without anybody asking.) */
  | { readonly kind: 'exited'; readonly pid: number }
  /** What stands for a unit at its home, or its frozen original, was killed. */
  | { readonly kind: 'killed-at-home'; readonly pid: number }
  /** What held a unit here, or ran it, died under it (its shim). */
  | { readonly kind: 'died'; readonly pid: number; readonly generation: number };

/** Why a copy ends. */
export type EndReason =
  'moved' | 'given-up' | 'home-lost' | 'unknown-at-home' | 'ended-at-home' | 'left-over';

/** In order; the agent may die between any two, and the node may lose power. */
export type ProtocolEffect =
  | { readonly kind: 'send'; readonly to: number; readonly message: ProtocolMessage }
  /** Durable against the death of the agent before the next effect; undefined: the record goes. */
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
  /** THE commit: durable against power loss. Answered by `done`. */
  | { readonly kind: 'commit'; readonly tree: TreeRef; readonly record: HomeRecord }
  /**
   * freeze, dump: the source's copy; restore: the target's; become-deputy: the frozen original. Answered by
   * `done`. `peer`: the other node.
   */
  | {
      readonly kind: 'freeze' | 'dump' | 'restore' | 'become-deputy';
      readonly tree: TreeRef;
      readonly peer: number;
    }
  /**
   * thaw: the frozen copy goes on; run: the held one does; stand-still: the running one is frozen. Harmless for
   * one that is so already.
   */
  | { readonly kind: 'thaw' | 'run' | 'suspend'; readonly tree: TreeRef }
  /** That copy ends, in whatever state it is; nobody hears of it. */
  | { readonly kind: 'discard'; readonly tree: TreeRef; readonly endReason: EndReason }
  /** What stands for a unit at home ends: `exited` as the body did, otherwise as if killed. */
  | {
      readonly kind: 'end-deputy';
      readonly pid: number;
      readonly endReason: 'exited' | 'lost' | 'remote-lost';
    }
  /** To whoever wanted it. */
  | {
      readonly kind: 'moved';
      readonly pid: number;
      readonly target: number;
      readonly ok: boolean;
      readonly refusalKind?: RefusalKind;
      readonly reason: string;
    };

/** The home's record, as in agent/platform/daemon/record-store.ts. `source`: where it was before. */
export interface HomeRecord {
  readonly node: number;
  readonly generation: number;
  readonly source: number;
}

export interface FrozenRecord {
  readonly tree: TreeRef;
  readonly home: number;
  readonly target: number;
  readonly isOriginal: boolean;
}

export interface GuestRecord {
  readonly tree: TreeRef;
  readonly home: number;
  readonly isPaused: boolean;
  /** Frozen until its home answers. */
  readonly isSuspended?: boolean;
}

/** What an agent finds when it starts. */
export interface Disk {
  readonly homes: ReadonlyMap<number, HomeRecord>;
  readonly frozen: ReadonlyMap<number, FrozenRecord>;
  readonly guests: ReadonlyMap<number, GuestRecord>;
}

/** A process of a unit on this node as the kernel has it. `exited`: its shim still knows its status. */
export interface KernelCopy {
  readonly pid: number;
  readonly generation: number;
  readonly state: 'running' | 'frozen' | 'paused' | 'deputy' | 'exited';
}
