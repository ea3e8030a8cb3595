// Test helpers for mosmon, the terminal load monitor: build a state, and render the state as plain text.
import { renderFrame } from '../../../../../cli/standalone/mosmon/frame';
import { textOf } from '../../../../../cli/standalone/mosmon/line';
import { createState, type State } from '../../../../../cli/standalone/mosmon/state';
import { INITIAL_VIEW, type View } from '../../../../../cli/standalone/mosmon/view';
import type { NodeStatus__Output } from '../../../../../proto';

/** The fixed time, in milliseconds, at which test states receive their data and are rendered. */
export const NOW_MS = 50_000;

/**
 * Creates a mosmon state for the given nodes. `view` overrides fields of the initial view, and `rest`
 * overrides other fields of the state.
 */
export function stateOf(
  nodes: readonly NodeStatus__Output[],
  view: Partial<View> = {},
  rest: Partial<State> = {},
): State {
  return { ...createState({ ...INITIAL_VIEW, ...view }, nodes, NOW_MS), ...rest };
}

/** Renders a frame as lines of text without colors. */
export function renderLines(state: State, rows: number, columns: number, nowMs = NOW_MS): string[] {
  return renderFrame(state, { rows, columns }, nowMs).map(textOf);
}
