// The order in which the home node (the coordinator) runs the steps of a migration in the protocol model.
// Mirrors agent/migration/home/tree-migration.ts. Any failure before the commit leads to `roll-back`, or to
// `forget` if nothing has been frozen yet. Nothing is rolled back after the commit.

export type MigrationStep =
  | 'describe'
  | 'prepare'
  | 'dump'
  | 'await-paused'
  | 'recheck-paused'
  | 'check-home'
  | 'commit'
  | 'finish'
  | 'forget'
  | 'roll-back';

/**
 * The outcome of a step. For `await-paused`, `ageMs` is the age of the target's vote, which confirms that the
 * restored copy exists and is paused.
 */
export interface StepResult {
  readonly ok: boolean;
  readonly ageMs?: number;
}

/** The next step after each step succeeds or fails. A missing entry means that the migration is over. */
const TRANSITIONS: Readonly<
  Record<MigrationStep, { readonly done?: MigrationStep; readonly failed?: MigrationStep }>
> = {
  // Nothing is frozen yet, so a failure needs only `forget`, which releases the source's preparations.
  describe: { done: 'prepare', failed: 'forget' },
  prepare: { done: 'dump', failed: 'forget' },
  // roll back after a timeout too, because the source may have frozen the process
  dump: { done: 'await-paused', failed: 'roll-back' },
  'await-paused': { done: 'recheck-paused', failed: 'roll-back' },
  'recheck-paused': { done: 'check-home', failed: 'roll-back' },
  // Fails if the process was killed on the home node meanwhile. The parent has seen that death, so the
  // process must not resume on another node.
  'check-home': { done: 'commit', failed: 'roll-back' },
  commit: { done: 'finish', failed: 'roll-back' },
  finish: {},
  forget: {},
  'roll-back': {},
};

/**
 * Returns the home node's next step, or undefined if the migration is over.
 *
 * @param pausedRecheckAfterMs the age at which the target's vote must be renewed before the commit. The shim
 *   that holds the paused copy can die at any moment, and committing to a dead copy would lose the process.
 */
export function nextStep(
  step: MigrationStep,
  { ok, ageMs = 0 }: StepResult,
  pausedRecheckAfterMs: number,
): MigrationStep | undefined {
  if (!ok) return TRANSITIONS[step].failed;
  return step === 'await-paused' && ageMs < pausedRecheckAfterMs
    ? TRANSITIONS['recheck-paused'].done
    : TRANSITIONS[step].done;
}

/** Whether a migration whose last step was `step` has committed. */
export function isCommitted(step: MigrationStep): boolean {
  return step === 'finish';
}
