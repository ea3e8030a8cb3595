// The result type of a scheduler step, and helpers that chain several rules into one step.
import { withChanges, type SchedulerState } from './state';
import type { Decision } from './decisions';

/** The next state, and the decisions for the agent to execute. */
export interface Step {
  readonly state: SchedulerState;
  readonly decisions: readonly Decision[];
}

const NO_DECISIONS: readonly Decision[] = [];

export function withoutDecisions(state: SchedulerState): Step {
  return { state, decisions: NO_DECISIONS };
}

/** Runs `next` on a step's resulting state, and concatenates the decisions of both steps in order. */
export function andThen({ state, decisions }: Step, next: (state: SchedulerState) => Step): Step {
  const after = next(state);
  if (decisions.length === 0) return after;
  return after.decisions.length === 0
    ? { state: after.state, decisions }
    : { state: after.state, decisions: [...decisions, ...after.decisions] };
}

/**
 * Emits a `note` decision that explains why no process migrates, unless the previous note had the same cause.
 */
export function logCauseOnce(state: SchedulerState, cause: string, reason: () => string): Step {
  if (state.lastCause === cause) return withoutDecisions(state);
  return { state: withChanges(state, { lastCause: cause }), decisions: [{ kind: 'note', reason: reason() }] };
}
