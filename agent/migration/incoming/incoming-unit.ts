// A unit on its way to this node, and the phases it goes through.
import type { MoveMode, Refusal, Result, Step, UnitDescription__Output } from '../../../proto';
import { refusal } from '../../../proto/errors';
import type { PendingRef } from '../../../scheduler/handoff/target-copy';
import type { BodyRecord } from '../../daemon/record-store';
import type { EntrustedFile } from '../../criu/image-entrusted';
import type { LazyMember } from '../../criu/lazy-pages';
import type { NativeLink } from '../../native/native-link';
import type { Pages } from '../../native/pages-link';
import type { PlannedShim, ShimPlan } from './shim';

/** Its home has announced it; the source freezes and dumps it. */
export interface Expected {
  readonly name: 'expected';
  readonly plan: ShimPlan;
  readonly entrusted: readonly EntrustedFile[];
  /** Started meanwhile; undefined where nothing will be restored by CRIU. */
  readonly early: Promise<Result<PlannedShim>> | undefined;
}

/** What came with the images. */
export interface ArrivedImages {
  /** The unit as it was when it was frozen. */
  readonly description: UnitDescription__Output;
  readonly mode: MoveMode;
  /** Memory that is not in the images. */
  readonly lazy: readonly LazyMember[];
}

export type RestorePlan = ShimPlan & ArrivedImages;

/** Its shim has CRIU restore it, or has it begin if it is born here. */
export interface Restoring {
  readonly name: 'restoring';
  readonly plan: RestorePlan;
  readonly early: Promise<Result<PlannedShim>> | undefined;
  /** Once it is known which one restores it. */
  shim: NativeLink | undefined;
  /** Resolves when it is held, or with why it cannot be. */
  readonly outcome: Promise<Refusal | undefined>;
}

/** Complete and on record, and not one instruction run: its home decides. */
export interface Held {
  readonly name: 'held';
  readonly shim: NativeLink;
  readonly record: BodyRecord;
  /** What restoring it took; empty if an earlier agent did it. */
  readonly steps: Required<Step>[];
}

/** It was given up, or died. */
interface Undoing {
  readonly name: 'undoing';
  /** Resolves when nothing of it is left. */
  readonly undone: Promise<void>;
}

/** Its shim was told to let it run: it is one of the node's bodies. */
interface Running {
  readonly name: 'running';
}

/**
 *   expected ──▶ restoring ──▶ held ──▶ running     (then it is one of the node's bodies)
 *       └─────────────┴──────────┴────▶ undoing     (then nothing of it is left)
 */
export type Phase = Expected | Restoring | Held | Running | Undoing;

const NEXT: Readonly<Record<Phase['name'], readonly Phase['name'][]>> = {
  expected: ['restoring', 'undoing'],
  restoring: ['held', 'undoing'],
  held: ['running', 'undoing'],
  running: [],
  undoing: [],
};

export interface IncomingUnit {
  readonly pid: number;
  readonly incarnation: number;
  /** Number of the attempt to move it. */
  readonly move: number;
  readonly nmigs: number;
  /** Node it comes from. */
  readonly source: number;
  readonly directory: string;
  /** The data connection; undefined if it is born here, or if that was gone when the agent started. */
  readonly pages: Pages | undefined;
  /** PIDs of its processes: as it was announced, and then as it was frozen. */
  members: readonly number[];
  /** Changed by `enterPhase` alone. */
  readonly phase: Phase;
  /** When its home is asked next what became of the move. */
  doubtTimer?: NodeJS.Timeout;
  /** Since when its home could not be asked; undefined: it answered last time. */
  silentSinceMs?: number | undefined;
}

/** The one place where a unit changes its phase. Throws where no step leads. */
export function enterPhase(unit: IncomingUnit, next: Phase): void {
  if (!NEXT[unit.phase.name].includes(next.name))
    throw new Error(`${unit.pid} cannot be ${next.name} after ${unit.phase.name}`);
  const changing: { phase: Phase } = unit;
  changing.phase = next;
}

/** Whether nothing that its home says can change any more what becomes of it. */
export function isDecided({ phase }: IncomingUnit): boolean {
  return phase.name === 'running' || phase.name === 'undoing';
}

/** What the decisions about it need to know. */
export function pendingRef({ pid, incarnation, move, phase }: IncomingUnit): PendingRef {
  return {
    pid,
    incarnation,
    move,
    isHeld: phase.name === 'held' && !phase.shim.closed,
    isUndone: phase.name === 'undoing',
  };
}

/** Why the home must not count on a unit it asks for. */
export function notHeld(node: string, pid: number): Refusal {
  return refusal('restored-copy-lost', { node, pid });
}

/** What the source hears of a unit that was not announced here, or given up. */
export function notExpected(node: string, pid: number): Refusal {
  return refusal('images-not-expected', { node, pid });
}
