// The state machine of the two-phase commit that places a process tree on a node, as the home node (the
// coordinator) runs it for a migration, a remote exec or a restart. The functions are pure. In the agent,
// home/two-phase-commit.ts performs each step; the fault simulator performs the same steps on simulated nodes.
// See docs/design/migration-protocol.md.

export type CommitStep =
  | 'describe'
  | 'prepare'
  | 'dump'
  | 'await-paused'
  | 'prepare-participants'
  | 'recheck-paused'
  | 'check-home'
  | 'commit'
  | 'finish'
  | 'cancel'
  | 'roll-back';

/** The outcome of a step. */
export interface StepResult {
  readonly ok: boolean;
  /** The age of the target's vote, which reports that the target's copy exists and is paused. */
  readonly voteAgeMs?: number;
}

/**
 * The age at which the target must renew its vote before the commit. The shim that holds the paused copy can
 * die at any moment, and a commit to a dead copy would lose the tree. A younger vote is not renewed, because the
 * extra RPC takes about this long.
 */
export const PAUSED_RECHECK_AFTER_MS = 5;

/** The next step after each step succeeds or fails. A missing entry means that the protocol has ended. */
const TRANSITIONS: Readonly<
  Record<CommitStep, { readonly done?: CommitStep; readonly failed?: CommitStep }>
> = {
  // Nothing is frozen yet. A target that has accepted the tree learns of the failure by polling.
  describe: { done: 'prepare', failed: 'cancel' },
  prepare: { done: 'dump', failed: 'cancel' },
  // The source may have frozen the tree even if its reply never arrived.
  dump: { done: 'await-paused', failed: 'roll-back' },
  'await-paused': { done: 'prepare-participants', failed: 'roll-back' },
  'prepare-participants': { done: 'recheck-paused', failed: 'roll-back' },
  'recheck-paused': { done: 'check-home', failed: 'roll-back' },
  // Fails if, for example, the process was killed on the home node meanwhile. The parent has seen that death,
  // so the process must not resume on another node.
  'check-home': { done: 'commit', failed: 'roll-back' },
  commit: { done: 'finish', failed: 'roll-back' },
  finish: {},
  cancel: {},
  'roll-back': {},
};

/** Returns the home node's next step, or undefined if the protocol has ended. */
export function nextStep(
  step: CommitStep,
  { ok, voteAgeMs = 0 }: StepResult,
  pausedRecheckAfterMs = PAUSED_RECHECK_AFTER_MS,
): CommitStep | undefined {
  const next = ok ? TRANSITIONS[step].done : TRANSITIONS[step].failed;
  return next === 'recheck-paused' && voteAgeMs < pausedRecheckAfterMs ? TRANSITIONS[next].done : next;
}

/**
 * Whether the outcome is decided when `step` starts. The requests of such a step are best effort: a node that
 * misses a request learns the outcome by polling the home node.
 */
export function isFinalStep(step: CommitStep): boolean {
  return TRANSITIONS[step].failed === undefined;
}
