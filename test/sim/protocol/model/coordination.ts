// The order of a move in the model of a hand-off, as in agent/migration/home/tree-migration.ts. Before the one
// commit every failure leads to `undo` (or `forget`, when nothing was frozen), after it none does.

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

/** How an act ended. `ageMs`: of `hold`, how old the target's word is that it holds the body. */
export interface StepResult {
  readonly ok: boolean;
  readonly ageMs?: number;
}

/** What follows each act, done or failed; nothing: the move is over. */
const TRANSITIONS: Readonly<
  Record<MigrationStep, { readonly done?: MigrationStep; readonly failed?: MigrationStep }>
> = {
  describe: { done: 'prepare', failed: 'forget' }, // nothing was frozen, but the source has made itself ready
  prepare: { done: 'dump', failed: 'forget' },
  dump: { done: 'await-paused', failed: 'roll-back' }, // also when no answer came: the source may have frozen it
  'await-paused': { done: 'recheck-paused', failed: 'roll-back' },
  'recheck-paused': { done: 'check-home', failed: 'roll-back' },
  // who was killed at home is dead for its parent: it must not live on elsewhere
  'check-home': { done: 'commit', failed: 'roll-back' },
  commit: { done: 'finish', failed: 'roll-back' },
  finish: {},
  forget: {},
  'roll-back': {},
};

/**
 * What the home does next; undefined when the move is over. `freshMs`: how old the target's last word may be
 * before the commit: what holds the body may die at any moment, and after the commit it would be lost.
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

/** Whether the move is made once this act has ended. */
export function isCommitted(step: MigrationStep): boolean {
  return step === 'finish';
}
