// Medians and how figures are written. Pure.

export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
  readonly count: number;
}

/** Median (of an even number the mean of the middle two), least and greatest; NaN of nothing. */
export function spreadOf(values: readonly number[]): Spread {
  const sorted = [...values].sort((left, right) => left - right);
  const half = sorted.length / 2;
  const median = ((sorted[Math.ceil(half) - 1] ?? NaN) + (sorted[Math.floor(half)] ?? NaN)) / 2;
  return { median, min: sorted[0] ?? NaN, max: sorted.at(-1) ?? NaN, count: sorted.length };
}

/** Three digits that matter: `1234`, `56.7`, `0.089`; `-` for what was not measured. */
export function formatNumber(value: number): string {
  if (!Number.isFinite(value)) return '-';
  const digits = value === 0 ? 0 : Math.max(0, 2 - Math.floor(Math.log10(Math.abs(value))));
  return value.toFixed(Math.min(digits, 4));
}

/** `median (min-max)`, with how many where `counted`; one alone has no ends. */
export function formatSpread(spread: Spread, withCount = false): string {
  if (spread.count === 0) return '-';
  const range = spread.count === 1 ? '' : ` (${formatNumber(spread.min)}-${formatNumber(spread.max)})`;
  return `${formatNumber(spread.median)}${range}${withCount ? ` n=${spread.count}` : ''}`;
}

/** A table in Markdown, padded so that it can be read as it is. */
export function formatTable(head: readonly string[], rows: ReadonlyArray<readonly string[]>): string {
  const widths = head.map((title, index) =>
    Math.max(title.length, ...rows.map((row) => (row[index] ?? '').length)),
  );
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell, index) => cell.padEnd(widths[index] ?? 0)).join(' | ')} |\n`;
  return line(head) + line(widths.map((width) => '-'.repeat(width))) + rows.map(line).join('');
}
