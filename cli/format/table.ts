// Lays out plain-text tables for the command-line tools. Each column is as wide as its widest cell, up to a
// limit, and a left-aligned last column is not padded.
import { truncate, printable, widthOf } from './printable';

export interface TableColumn {
  readonly header: string;
  readonly align: 'left' | 'right';
  /** Whether the column may be truncated when the table is too wide to leave space for the last column. */
  readonly shrinks?: boolean;
}

export interface TableOptions {
  /**
   * Whether to print the header line (default: true). The line is always omitted if all headers are empty.
   */
  readonly headers?: boolean;
  /** Truncate every line to this many terminal columns. */
  readonly maxWidth?: number;
}

/**
 * The width reserved for the last column, if its content is that wide. Shrinkable columns are truncated to
 * provide this width.
 */
const LAST_COLUMN_WIDTH = 24;
const SHRUNK_WIDTH = 10;
// Any process can supply a huge cell. A cell beyond the limit shifts the rest of its own line,
// as in ps(1), instead of widening all lines. The limit falls with the number of rows, which bounds the padding.
const WIDTH_LIMIT = { min: 32, max: 256, totalPerColumn: 1 << 20 };

/** Returns the lines of the table, without newlines. Each row must have one cell per column. */
export function layoutTable(
  columns: readonly TableColumn[],
  rows: ReadonlyArray<readonly string[]>,
  options: TableOptions = {},
): string[] {
  const cells = rows.map((row) => row.map(printable));
  const headers = columns.map((column) => column.header);
  const showHeaders = options.headers !== false && headers.some((header) => header !== '');
  const allRows = [...(showHeaders ? [headers] : []), ...cells];
  const { min, max, totalPerColumn } = WIDTH_LIMIT;
  const limit = Math.max(min, Math.min(max, Math.floor(totalPerColumn / allRows.length)));
  const naturalWidths = columns.map((_, index) => Math.min(limit, widest(allRows, index)));
  const widths =
    options.maxWidth === undefined ? naturalWidths : shrink(columns, naturalWidths, options.maxWidth);
  const lines = allRows.map((row) => layoutLine(columns, widths, row, options.maxWidth !== undefined));
  return options.maxWidth === undefined
    ? lines
    : lines.map((line) => truncate(line, options.maxWidth ?? Infinity));
}

function widest(rows: ReadonlyArray<readonly string[]>, index: number): number {
  return rows.reduce((width, row) => Math.max(width, widthOf(row[index] ?? '')), 0);
}

function layoutLine(
  columns: readonly TableColumn[],
  widths: readonly number[],
  row: readonly string[],
  mayShrink: boolean,
): string {
  const cells = columns.map((column, index) => {
    const width = widths[index] ?? 0;
    const isLast = index === columns.length - 1;
    const text =
      mayShrink && column.shrinks === true && !isLast
        ? truncate(row[index] ?? '', width)
        : (row[index] ?? '');
    const padding = ' '.repeat(Math.max(0, width - widthOf(text)));
    if (column.align === 'right') return padding + text;
    return isLast ? text : text + padding;
  });
  return cells.join(' ').trimEnd();
}

// Narrows the shrinkable columns so that the last column fits within `maxWidth`. Otherwise a long cell, such
// as the reason why a process cannot migrate, would push the command off the screen.
function shrink(
  columns: readonly TableColumn[],
  naturalWidths: readonly number[],
  maxWidth: number,
): number[] {
  const widths = [...naturalWidths];
  const last = Math.min(widths[widths.length - 1] ?? 0, LAST_COLUMN_WIDTH);
  const otherWidths = widths.slice(0, -1).reduce((sum, width) => sum + width + 1, 0);
  let excess = otherWidths + last - maxWidth;
  columns.slice(0, -1).forEach((column, index) => {
    const width = widths[index] ?? 0;
    const minWidth = Math.max(SHRUNK_WIDTH, widthOf(column.header));
    if (column.shrinks !== true || excess <= 0 || width <= minWidth) return;
    widths[index] = Math.max(minWidth, width - excess);
    excess -= width - (widths[index] ?? 0);
  });
  return widths;
}
