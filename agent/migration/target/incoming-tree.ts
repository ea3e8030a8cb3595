// The state of a process tree that is migrating to this node, and the phases of its arrival.
// incoming-migrations.ts drives the transitions. The shim is the helper that runs CRIU's restore and becomes
// the tree's parent. A running tree on a remote node is called a guest.
import type { Refusal, Result, Step } from '../../../proto';
import { refusal } from '../../../proto/errors';
import type { PendingRef } from '../protocol/target-copy';
import type { GuestRecord } from '../../platform/daemon/record-store';
import type { RootOpenedFile } from '../../platform/criu/image-root-opened';
import type { ManifestReceiver, TreeManifest } from '../common/tree-manifest';
import type { StartedProcess } from '../../platform/linux/proc/process-ref';
import type { NativeLink } from '../../platform/native/native-link';
import type { PagesLink } from '../../platform/native/pages-link';
import type { PlannedShim, ShimPlan } from './shim';

/** The home node has announced the tree, and the source is freezing and dumping the tree. */
export interface ExpectedPhase {
  readonly name: 'expected';
  readonly plan: ShimPlan;
  readonly rootOpened: readonly RootOpenedFile[];
  readonly manifestReceiver: ManifestReceiver;
  /**
   * The shim that is started before the images arrive. Undefined for a remote exec, and if a failpoint
   * overrides CRIU.
   */
  readonly earlyShim: Promise<Result<PlannedShim>> | undefined;
}

/** The part of the manifest that the restore needs. */
export type ArrivedImages = Omit<TreeManifest, 'precopyRounds'>;

export type RestorePlan = ShimPlan & ArrivedImages;

/** The shim is running CRIU's restore, or is starting the program in the case of a remote exec. */
export interface RestoringPhase {
  readonly name: 'restoring';
  readonly plan: RestorePlan;
  readonly earlyShim: Promise<Result<PlannedShim>> | undefined;
  /** The shim that performs the restore, once chosen. */
  shim: NativeLink | undefined;
  /** Resolves with undefined when the tree is paused, or with the reason for the failure. */
  readonly outcome: Promise<Refusal | undefined>;
}

/**
 * The tree is restored and recorded on disk, but has not run on this node yet. The home node
 * decides whether the tree runs.
 */
export interface PausedPhase {
  readonly name: 'paused';
  readonly shim: NativeLink;
  readonly record: GuestRecord;
  /** The restored processes. Empty if the previous agent did the restore. */
  readonly members: readonly StartedProcess[];
  /** The durations of the restore's steps. Empty if the previous agent did the restore. */
  readonly steps: Required<Step>[];
  /** True if the restore is known to have opened the files that the source holds. */
  readonly hasHeldFiles?: boolean;
}

/** The migration was aborted, or the restored tree died. */
interface RollingBackPhase {
  readonly name: 'rolling-back';
  /** Resolves when the cleanup is complete. */
  readonly rolledBack: Promise<void>;
}

/** The shim has been told to let the tree run, and the tree is now one of this node's guests. */
interface RunningPhase {
  readonly name: 'running';
}

/**
 * The phases of an incoming tree:
 *
 *   expected ──▶ restoring ──▶ paused ──▶ running       (the tree is now a guest)
 *       └────────────┴───────────┴──────▶ rolling-back  (the tree is removed)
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
  /** The ID of this migration attempt. */
  readonly migrationId: number;
  readonly nmigs: number;
  /** The ID of the source node. */
  readonly source: number;
  readonly directory: string;
  /**
   * The data connection. Undefined for a remote exec, or if krg-pages had exited when the agent restarted.
   */
  readonly pages: PagesLink | undefined;
  /** The PIDs of the tree's processes: first as announced, and later as found after the freeze. */
  processes: readonly number[];
  /** Only `enterPhase` changes this field. */
  readonly phase: IncomingPhase;
  /** The timer for the next query to the home node about the migration's outcome. */
  inDoubtTimer?: NodeJS.Timeout;
  /** Since when the home node has been unreachable. Undefined if the last query succeeded. */
  silentSinceMs?: number | undefined;
}

/**
 * Moves a tree to its next phase. This is the only function that changes the phase.
 *
 * @throws if the transition is not allowed
 */
export function enterPhase(tree: IncomingTree, next: IncomingPhase): void {
  if (!ALLOWED_TRANSITIONS[tree.phase.name].includes(next.name))
    throw new Error(`invalid phase transition of ${tree.pid}: ${tree.phase.name} to ${next.name}`);
  const mutable: { phase: IncomingPhase } = tree;
  mutable.phase = next;
}

/**
 * Returns whether the tree's outcome is final, so that no reply from the home node can change the outcome.
 */
export function isDecided({ phase }: IncomingTree): boolean {
  return phase.name === 'running' || phase.name === 'rolling-back';
}

/** Returns the input for the decision functions in agent/migration/protocol. */
export function toPendingRef({ pid, generation, migrationId, phase }: IncomingTree): PendingRef {
  return {
    pid,
    generation,
    migrationId,
    isPaused: phase.name === 'paused' && !phase.shim.closed,
    isRolledBack: phase.name === 'rolling-back',
  };
}

/** Returns the refusal that tells the home node that this node has no paused copy of the tree. */
export function notPausedRefusal(node: string, pid: number): Refusal {
  return refusal('restored-copy-lost', { node, pid });
}

/** Returns the refusal that tells the source that a tree was never announced here, or has been aborted. */
export function notExpectedRefusal(node: string, pid: number): Refusal {
  return refusal('images-not-expected', { node, pid });
}
