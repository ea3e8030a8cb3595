// What a step comes to, and how small steps make a large one.
import { withChanges, type SchedulerState } from './state';
import type { Decision } from './decisions';

/** The outcome of a step. */
export interface Step {
  readonly state: SchedulerState;
  readonly decisions: readonly Decision[];
}

const NO_DECISIONS: readonly Decision[] = [];

/** Nothing is to be done. */
export function withoutDecisions(state: SchedulerState): Step {
  return { state, decisions: NO_DECISIONS };
}

/** The one step and then the other, with the decisions of both in their order. */
export function andThen({ state, decisions }: Step, next: (state: SchedulerState) => Step): Step {
  const after = next(state);
  if (decisions.length === 0) return after;
  return after.decisions.length === 0
    ? { state: after.state, decisions }
    : { state: after.state, decisions: [...decisions, ...after.decisions] };
}

/** Says why nothing is done, if the cause is another than the last one said. */
export function logCauseOnce(state: SchedulerState, cause: string, reason: () => string): Step {
  if (state.lastCause === cause) return withoutDecisions(state);
  return { state: withChanges(state, { lastCause: cause }), decisions: [{ kind: 'note', reason: reason() }] };
}
