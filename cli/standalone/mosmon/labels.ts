// Draws the node labels under the bars of mosmon, the terminal load monitor: names, IDs, or IDs written
// vertically.
import { AXIS_WIDTH, type Layout } from './layout';
import type { Line, Tone } from './line';
import { printable, widthOf } from '../../format/printable';

/** Returns the label lines for the visible nodes. The label of the node with ID `selected` is highlighted. */
export function drawLabels({ visible, labels, width }: Layout, selected: number): Line[] {
  const texts = visible.map((node) => (labels === 'names' ? printable(node.name) : String(node.id)));
  const rows = labels === 'vertical' || labels === 'tight' ? toVertical(texts) : [texts];
  return rows.map((row) => [
    { text: ' '.repeat(AXIS_WIDTH), tone: 'plain' },
    ...row.map((text, index) => ({
      text: center(text, width),
      tone: toneOf(visible[index]?.id === selected),
    })),
  ]);
}

/**
 * Centers a text in `width` columns. A text that does not fit is replaced by spaces, so that the following
 * columns stay aligned.
 */
export function center(text: string, width: number): string {
  const length = widthOf(text);
  if (length > width) return ' '.repeat(width);
  const before = Math.floor((width - length) / 2);
  return ' '.repeat(before) + text + ' '.repeat(width - length - before);
}

function toneOf(isSelected: boolean): Tone {
  return isSelected ? 'cursor' : 'plain';
}

function toVertical(numbers: readonly string[]): string[][] {
  const digits = Math.max(1, ...numbers.map((number) => number.length));
  const padded = numbers.map((number) => number.padStart(digits));
  return Array.from({ length: digits }, (_, row) => padded.map((number) => number[row] ?? ' '));
}
