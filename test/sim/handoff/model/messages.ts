// Messages and effects of a node in the model of a hand-off (step.ts). The agent has gRPC calls for the
// requests and replies, and functions for the effects.
import type { RefusalKind } from '../../../../proto/errors';
import type { HomeAnswer, UnitRef } from '../../../../scheduler/handoff/unit';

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
  | 'go'
  | 'discard'
  | 'thaw'
  | 'abort'
  | 'join'
  | 'end'
  | 'where'
  | 'exited';

export interface HandoffRequest {
  readonly kind: RequestKind;
  /** Unique at the asker, also over restarts. */
  readonly id: number;
  readonly unit: UnitRef;
  /** migrate, dump: the target; prepare: the source. */
  readonly peer?: number;
  /** migrate, prepare: as in `MigrateDecision`; the hand-off only carries it. */
  readonly limitRunnable?: number;
}

export interface HandoffReply {
  readonly kind: 'reply';
  readonly to: RequestKind;
  readonly id: number;
  readonly pid: number;
  readonly ok: boolean;
  readonly code?: RefusalKind;
  readonly reason: string;
  /** Of `where`. */
  readonly answer?: HomeAnswer;
}

export type HandoffMessage = HandoffRequest | HandoffReply;

/** Work that takes time or can fail: the engine answers each with a `done`, unless the agent dies before. */
export type Work = 'freeze' | 'dump' | 'restore' | 'become-deputy' | 'commit';

export type HandoffEvent =
  | { readonly kind: 'tick' }
  /**
   * `refusal`: of a prepare or describe that this node declines for reasons the hand-off knows nothing of
   * (load, memory, files).
   */
  | {
      readonly kind: 'message';
      readonly from: number;
      readonly message: HandoffMessage;
      readonly refusal?: { readonly code: RefusalKind; readonly reason: string };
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
      readonly unit: UnitRef;
      readonly ok: boolean;
      readonly reason?: string;
    }
  /** A body has ended by itself here. (An original that never moved ends without anybody asking.) */
  | { readonly kind: 'exited'; readonly pid: number }
  /** What stands for a unit at its home, or its frozen original, was killed. */
  | { readonly kind: 'killed-at-home'; readonly pid: number }
  /** What held a unit here, or ran it, died under it (its shim). */
  | { readonly kind: 'died'; readonly pid: number; readonly incarnation: number };

/** Why a copy ends. */
export type EndReason =
  'moved' | 'given-up' | 'home-lost' | 'unknown-at-home' | 'ended-at-home' | 'left-over';

/** In order; the agent may die between any two, and the node may lose power. */
export type HandoffEffect =
  | { readonly kind: 'send'; readonly to: number; readonly message: HandoffMessage }
  /** Durable against the death of the agent before the next effect; undefined: the record goes. */
  | { readonly kind: 'persist'; readonly store: 'homes'; readonly pid: number; readonly record: undefined }
  | {
      readonly kind: 'persist';
      readonly store: 'frozen';
      readonly pid: number;
      readonly record: FrozenDisk | undefined;
    }
  | {
      readonly kind: 'persist';
      readonly store: 'bodies';
      readonly pid: number;
      readonly record: BodyDisk | undefined;
    }
  /** THE commit: durable against power loss. Answered by `done`. */
  | { readonly kind: 'commit'; readonly unit: UnitRef; readonly record: HomeDisk }
  /**
   * freeze, dump: the source's copy; restore: the target's; become-deputy: the frozen original. Answered by
   * `done`. `peer`: the other node.
   */
  | {
      readonly kind: 'freeze' | 'dump' | 'restore' | 'become-deputy';
      readonly unit: UnitRef;
      readonly peer: number;
    }
  /**
   * thaw: the frozen copy goes on; run: the held one does; stand-still: the running one is frozen. Harmless for
   * one that is so already.
   */
  | { readonly kind: 'thaw' | 'run' | 'stand-still'; readonly unit: UnitRef }
  /** That copy ends, in whatever state it is; nobody hears of it. */
  | { readonly kind: 'discard'; readonly unit: UnitRef; readonly why: EndReason }
  /** What stands for a unit at home ends: `exited` as the body did, otherwise as if killed. */
  | { readonly kind: 'end-deputy'; readonly pid: number; readonly why: 'exited' | 'lost' | 'host-lost' }
  /** To whoever wanted it. */
  | {
      readonly kind: 'moved';
      readonly pid: number;
      readonly target: number;
      readonly ok: boolean;
      readonly code?: RefusalKind;
      readonly reason: string;
    };

/** The home's record, as in agent/daemon/record-store.ts. `source`: where it was before. */
export interface HomeDisk {
  readonly node: number;
  readonly incarnation: number;
  readonly source: number;
}

export interface FrozenDisk {
  readonly unit: UnitRef;
  readonly home: number;
  readonly target: number;
  readonly isNative: boolean;
}

export interface BodyDisk {
  readonly unit: UnitRef;
  readonly home: number;
  readonly isHeld: boolean;
  /** Frozen until its home answers. */
  readonly isStill?: boolean;
}

/** What an agent finds when it starts. */
export interface Disk {
  readonly homes: ReadonlyMap<number, HomeDisk>;
  readonly frozen: ReadonlyMap<number, FrozenDisk>;
  readonly bodies: ReadonlyMap<number, BodyDisk>;
}

/** A process of a unit on this node as the kernel has it. `exited`: its shim still knows its status. */
export interface KernelCopy {
  readonly pid: number;
  readonly incarnation: number;
  readonly state: 'running' | 'frozen' | 'held' | 'deputy' | 'exited';
}
