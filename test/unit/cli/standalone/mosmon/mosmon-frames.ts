// Pictures of mosmon for its tests: a state with the given fields, and the lines it is drawn as.
import { renderFrame } from '../../../../../cli/standalone/mosmon/frame';
import { textOf } from '../../../../../cli/standalone/mosmon/line';
import { createState, type State } from '../../../../../cli/standalone/mosmon/state';
import { INITIAL_VIEW, type View } from '../../../../../cli/standalone/mosmon/view';
import type { NodeStatus__Output } from '../../../../../proto';

/** When the tests' pictures are drawn and what they show was heard, in milliseconds. */
export const NOW_MS = 50_000;

/** What mosmon knows of these nodes, with a view that differs from the first one in these fields. */
export function stateOf(
  nodes: readonly NodeStatus__Output[],
  view: Partial<View> = {},
  rest: Partial<State> = {},
): State {
  return { ...createState({ ...INITIAL_VIEW, ...view }, nodes, NOW_MS), ...rest };
}

/** The picture without colours. */
export function renderLines(state: State, rows: number, columns: number, nowMs = NOW_MS): string[] {
  return renderFrame(state, { rows, columns }, nowMs).map(textOf);
}
