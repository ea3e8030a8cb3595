// The order of a move in the model of a hand-off, as in agent/migration/home/tree-migration.ts. Before the one
// commit every failure leads to `undo` (or `forget`, when nothing was frozen), after it none does.

export type MigrationStep =
  | 'describe'
  | 'prepare'
  | 'dump'
  | 'hold'
  | 'hold-again'
  | 'look-home'
  | 'commit'
  | 'finish'
  | 'forget'
  | 'undo';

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
  dump: { done: 'hold', failed: 'undo' }, // also when no answer came: the source may have frozen it
  hold: { done: 'hold-again', failed: 'undo' },
  'hold-again': { done: 'look-home', failed: 'undo' },
  // who was killed at home is dead for its parent: it must not live on elsewhere
  'look-home': { done: 'commit', failed: 'undo' },
  commit: { done: 'finish', failed: 'undo' },
  finish: {},
  forget: {},
  undo: {},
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
  return step === 'hold' && ageMs < pausedRecheckAfterMs
    ? TRANSITIONS['hold-again'].done
    : TRANSITIONS[step].done;
}

/** Whether the move is made once this act has ended. */
export function isCommitted(step: MigrationStep): boolean {
  return step === 'finish';
}
