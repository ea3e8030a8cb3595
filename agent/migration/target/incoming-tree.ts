// A unit on its way to this node, and the phases it goes through.
import type { MigrationMode, Refusal, Result, Step, TreeDescription__Output } from '../../../proto';
import { refusal } from '../../../proto/errors';
import type { PendingRef } from '../protocol/target-copy';
import type { GuestRecord } from '../../platform/daemon/record-store';
import type { RootOpenedFile } from '../../platform/criu/image-root-opened';
import type { LazyProcess } from '../../platform/criu/lazy-pages';
import type { NativeLink } from '../../platform/native/native-link';
import type { PagesLink } from '../../platform/native/pages-link';
import type { PlannedShim, ShimPlan } from './shim';

/** Its home has announced it; the source freezes and dumps it. */
export interface ExpectedPhase {
  readonly name: 'expected';
  readonly plan: ShimPlan;
  readonly rootOpened: readonly RootOpenedFile[];
  /** Started meanwhile; undefined where nothing will be restored by CRIU. */
  readonly earlyShim: Promise<Result<PlannedShim>> | undefined;
}

/** What came with the images. */
export interface ArrivedImages {
  /** The unit as it was when it was frozen. */
  readonly description: TreeDescription__Output;
  readonly mode: MigrationMode;
  /** Memory that is not in the images. */
  readonly lazy: readonly LazyProcess[];
}

export type RestorePlan = ShimPlan & ArrivedImages;

/** Its shim has CRIU restore it, or has it begin if it is born here. */
export interface RestoringPhase {
  readonly name: 'restoring';
  readonly plan: RestorePlan;
  readonly earlyShim: Promise<Result<PlannedShim>> | undefined;
  /** Once it is known which one restores it. */
  shim: NativeLink | undefined;
  /** Resolves when it is held, or with why it cannot be. */
  readonly outcome: Promise<Refusal | undefined>;
}

/** Complete and on record, and not one instruction run: its home decides. */
export interface PausedPhase {
  readonly name: 'paused';
  readonly shim: NativeLink;
  readonly record: GuestRecord;
  /** What restoring it took; empty if an earlier agent did it. */
  readonly steps: Required<Step>[];
}

/** It was given up, or died. */
interface RollingBackPhase {
  readonly name: 'rolling-back';
  /** Resolves when nothing of it is left. */
  readonly rolledBack: Promise<void>;
}

/** Its shim was told to let it run: it is one of the node's bodies. */
interface RunningPhase {
  readonly name: 'running';
}

/**
 *   expected ──▶ restoring ──▶ held ──▶ running     (then it is one of the node's bodies)
 *       └─────────────┴──────────┴────▶ undoing     (then nothing of it is left)
 */
export type IncomingPhase = ExpectedPhase | RestoringPhase | PausedPhase | RunningPhase | RollingBackPhase;

const ALLOWED_TRANSITIONS: Readonly<Record<IncomingPhase['name'], readonly IncomingPhase['name'][]>> = {
  expected: ['restoring', 'rolling-back'],
  restoring: ['paused', 'rolling-back'],
  paused: ['running', 'rolling-back'],
  running: [],
  'rolling-back': [],
};

export interface IncomingTree {
  readonly pid: number;
  readonly generation: number;
  /** Number of the attempt to move it. */
  readonly migrationId: number;
  readonly nmigs: number;
  /** Node it comes from. */
  readonly source: number;
  readonly directory: string;
  /** The data connection; undefined if it is born here, or if that was gone when the agent started. */
  readonly pages: PagesLink | undefined;
  /** PIDs of its processes: as it was announced, and then as it was frozen. */
  processes: readonly number[];
  /** Changed by `enterPhase` alone. */
  readonly phase: IncomingPhase;
  /** When its home is asked next what became of the move. */
  inDoubtTimer?: NodeJS.Timeout;
  /** Since when its home could not be asked; undefined: it answered last time. */
  silentSinceMs?: number | undefined;
}

/** The one place where a unit changes its phase. Throws where no step leads. */
export function enterPhase(tree: IncomingTree, next: IncomingPhase): void {
  if (!ALLOWED_TRANSITIONS[tree.phase.name].includes(next.name))
    throw new Error(`invalid phase transition of ${tree.pid}: ${tree.phase.name} to ${next.name}`);
  const mutable: { phase: IncomingPhase } = tree;
  mutable.phase = next;
}

/** Whether nothing that its home says can change any more what becomes of it. */
export function isDecided({ phase }: IncomingTree): boolean {
  return phase.name === 'running' || phase.name === 'rolling-back';
}

/** What the decisions about it need to know. */
export function toPendingRef({ pid, generation, migrationId, phase }: IncomingTree): PendingRef {
  return {
    pid,
    generation,
    migrationId,
    isPaused: phase.name === 'paused' && !phase.shim.closed,
    isRolledBack: phase.name === 'rolling-back',
  };
}

/** Why the home must not count on a unit it asks for. */
export function notPausedRefusal(node: string, pid: number): Refusal {
  return refusal('restored-copy-lost', { node, pid });
}

/** What the source hears of a unit that was not announced here, or given up. */
export function notExpectedRefusal(node: string, pid: number): Refusal {
  return refusal('images-not-expected', { node, pid });
}
