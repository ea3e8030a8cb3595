// Which nodes the picture shows, how wide each is, and how it is labelled.
import type { NodeStatus__Output as NodeStatus } from '../../../proto';
import { firstShown, type LabelStyle, type View, type Window } from './view';
import { printable, widthOf } from '../../format/printable';

/** Room for the numbers beside the axis, and the axis. */
export const AXIS_WIDTH = 8;
/** Wider bars look like walls. */
const MAX_COLUMN_WIDTH = 14;

export interface Layout extends Window {
  /** The nodes on the screen, from left to right. */
  readonly visible: readonly NodeStatus[];
  /** Columns for each of them, the gap to the next included. */
  readonly width: number;
  readonly labels: 'names' | Exclude<LabelStyle, 'auto'>;
}

/** Where every node goes on a screen of so many columns. */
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

/** A node that takes no part in the cluster any more: what older and newer agents call it. */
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
