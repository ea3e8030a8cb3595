// Lays out the bar chart of mosmon, the terminal load monitor: selects the visible nodes, the width of each
// bar, and the label style.
import type { NodeStatus__Output as NodeStatus } from '../../../proto';
import { firstShown, type LabelStyle, type View, type Window } from './view';
import { printable, widthOf } from '../../format/printable';

/** The width of the Y axis, including its tick labels. */
export const AXIS_WIDTH = 8;
/** Bars any wider would no longer look like bars. */
const MAX_COLUMN_WIDTH = 14;

export interface Layout extends Window {
  /** The visible nodes, from left to right. */
  readonly visible: readonly NodeStatus[];
  /** Terminal columns per node, including the gap to the next node. */
  readonly width: number;
  readonly labels: 'names' | Exclude<LabelStyle, 'auto'>;
}

/** Computes the layout for a screen that is `columns` wide. */
export function layoutOf(nodes: readonly NodeStatus[], view: View, columns: number): Layout {
  const shown = nodes.filter((node) => view.dead || !isDown(node)).sort((a, b) => a.id - b.id);
  const space = Math.max(1, columns - AXIS_WIDTH);
  const labels = view.labels === 'auto' ? chooseLabels(shown, space) : view.labels;
  const minWidth = minColumnWidth(shown, labels);
  const capacity = Math.max(1, Math.floor(space / minWidth));
  const ids = shown.map((node) => node.id);
  const first = firstShown(view.first, ids.indexOf(view.selected), capacity, ids.length);
  const visible = shown.slice(first, first + capacity);
  const width =
    labels === 'tight' ? 1 : Math.min(MAX_COLUMN_WIDTH, Math.floor(space / Math.max(1, visible.length)));
  return { ids, first, capacity, visible, width: Math.max(1, width), labels };
}

/**
 * Returns whether a node is no longer active in the cluster. Such a node is shown only if `view.dead` is set.
 */
export function isDown(node: NodeStatus): boolean {
  return node.state === 'unreachable' || node.state === 'dead' || node.state === 'left';
}

export function isOnline(node: NodeStatus): boolean {
  return node.state === 'online';
}

function chooseLabels(shown: readonly NodeStatus[], space: number): Layout['labels'] {
  const named = shown.every((node) => node.name !== '');
  const choices = [...(named ? ['names' as const] : []), 'wide' as const, 'vertical' as const];
  return choices.find((labels) => minColumnWidth(shown, labels) * shown.length <= space) ?? 'tight';
}

function minColumnWidth(shown: readonly NodeStatus[], labels: Layout['labels']): number {
  if (labels === 'tight') return 1;
  if (labels === 'vertical') return 2;
  return (
    1 +
    shown.reduce(
      (max, node) => Math.max(max, widthOf(labels === 'names' ? printable(node.name) : String(node.id))),
      1,
    )
  );
}
