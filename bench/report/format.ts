// Summary statistics, and the formatting of numbers and tables in benchmark reports. Does no I/O.

export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
  readonly count: number;
}

/**
 * Returns the median, minimum and maximum of `values`; all three are NaN for an empty array. The median of an
 * even count is the mean of the two middle values.
 */
export function spreadOf(values: readonly number[]): Spread {
  const sorted = [...values].sort((left, right) => left - right);
  const half = sorted.length / 2;
  const median = ((sorted[Math.ceil(half) - 1] ?? NaN) + (sorted[Math.floor(half)] ?? NaN)) / 2;
  return { median, min: sorted[0] ?? NaN, max: sorted.at(-1) ?? NaN, count: sorted.length };
}

/**
 * Formats a number with at least three significant digits but at most four decimals, such as `1234` or
 * `56.7`. NaN and infinities (not measured) become `-`.
 */
export function formatNumber(value: number): string {
  if (!Number.isFinite(value)) return '-';
  const digits = value === 0 ? 0 : Math.max(0, 2 - Math.floor(Math.log10(Math.abs(value))));
  return value.toFixed(Math.min(digits, 4));
}

/**
 * Formats a spread as `median (min-max)`, followed by `n=COUNT` if `withCount` is set. The range is omitted
 * for a single value.
 */
export function formatSpread(spread: Spread, withCount = false): string {
  if (spread.count === 0) return '-';
  const range = spread.count === 1 ? '' : ` (${formatNumber(spread.min)}-${formatNumber(spread.max)})`;
  return `${formatNumber(spread.median)}${range}${withCount ? ` n=${spread.count}` : ''}`;
}

/** Formats a Markdown table, padded so that the columns also line up in plain text. */
export function formatTable(head: readonly string[], rows: ReadonlyArray<readonly string[]>): string {
  const widths = head.map((title, index) =>
    Math.max(title.length, ...rows.map((row) => (row[index] ?? '').length)),
  );
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell, index) => cell.padEnd(widths[index] ?? 0)).join(' | ')} |\n`;
  return line(head) + line(widths.map((width) => '-'.repeat(width))) + rows.map(line).join('');
}
