// The rows of the benchmark summary table. A row holds a measured value, its target and its baselines. This
// module decides whether a target is met, and formats the table. Does no I/O.
import { formatNumber, formatSpread, formatTable, type Spread } from './format';

/** The number of rounds needed for a reliable median. A verdict based on fewer rounds shows the count. */
export const ROUNDS = 7;

/** The target for a metric. `within` allows a deviation of at most `off` in either direction. */
export type Target =
  | { readonly kind: 'at most' | 'below' | 'at least'; readonly value: number }
  | { readonly kind: 'within'; readonly value: number; readonly off: number };

/**
 * Another tool or method that did the same work in the same run. If `value` is missing, `why` gives the
 * reason.
 */
export interface Baseline {
  readonly name: string;
  readonly value?: Spread;
  readonly why?: string;
}

export interface Row {
  readonly what: string;
  /** For example ms, s or MB/s; empty for a ratio or a count. */
  readonly unit: string;
  /** The measured value. If the value is missing, `why` gives the reason. */
  readonly value?: Spread;
  readonly why?: string;
  readonly target?: Target;
  readonly peers?: readonly Baseline[];
}

/** Formats an error for a row's `why` field, using the last line of the error message. */
export function formatFailure(error: unknown): string {
  const why = error instanceof Error ? error.message : String(error);
  return `${FAILED}${(why.trim().split('\n').at(-1) ?? '').slice(0, 160)}`;
}

/** Returns whether the row's measurement failed, as opposed to being skipped. */
export function hasFailed({ why }: Row): boolean {
  return why?.startsWith(FAILED) === true;
}

const FAILED = 'failed: ';

function meets(value: number, target: Target): boolean {
  switch (target.kind) {
    case 'at most':
      return value <= target.value;
    case 'below':
      return value < target.value;
    case 'at least':
      return value >= target.value;
    case 'within':
      return Math.abs(value - target.value) <= target.off;
  }
}

/**
 * Returns `yes` or `no`, depending on whether the median meets the target, followed by the count if there
 * were fewer than ROUNDS rounds. Returns `not measured` for a row without a value, and `-` for a row without
 * a target.
 */
export function verdict({ value, target }: Row): string {
  if (value === undefined || value.count === 0 || !Number.isFinite(value.median)) return 'not measured';
  if (target === undefined) return '-';
  const result = meets(value.median, target) ? 'yes' : 'no';
  return value.count < ROUNDS ? `${result} (n=${value.count})` : result;
}

/** Returns whether the row has a measured value that misses its target. */
export function isMissed(row: Row): boolean {
  return /^no( \(|$)/.test(verdict(row));
}

function formatTarget({ target, unit }: Row): string {
  if (target === undefined) return '-';
  const limit =
    target.kind === 'within'
      ? `${target.value.toFixed(2)} ± ${target.off}`
      : `${target.kind} ${target.value}`;
  return unit === '' ? limit : `${limit} ${unit}`;
}

function formatValue(value: Spread | undefined, why: string | undefined, unit: string): string {
  if (value === undefined || value.count === 0) return why ?? '-';
  return `${formatSpread(value, true)}${unit === '' ? '' : ` ${unit}`}`;
}

function formatBaselines({ peers = [], unit }: Row): string {
  return peers.map(({ name, value, why }) => `${name} ${formatValue(value, why, unit)}`).join('; ');
}

/** Formats the rows as a Markdown table. */
export function rowTable(rows: readonly Row[]): string {
  return formatTable(
    ['metric', 'target', 'reached', 'krg: median (min-max)', 'baselines from the same run'],
    rows.map((row) => [
      row.what,
      formatTarget(row),
      verdict(row),
      formatValue(row.value, row.why, row.unit),
      formatBaselines(row),
    ]),
  );
}

/**
 * Returns a paragraph that counts the targets met, and lists those that were missed or not measured. A failed
 * or skipped row counts as a target even if the row has none.
 */
export function summary(rows: readonly Row[]): string {
  const withTarget = rows.filter(
    (row) => row.target !== undefined || (row.value === undefined && row.why !== undefined),
  );
  const list = (title: string, predicate: (row: Row) => boolean): string => {
    const found = withTarget.filter(predicate).map((row) => row.what);
    return found.length === 0 ? '' : ` ${title}: ${found.join('; ')}.`;
  };
  return `${withTarget.filter((row) => verdict(row).startsWith('yes')).length} of ${withTarget.length} targets reached.${list('Missed', isMissed)}${list('Not measured', (row) => verdict(row) === 'not measured')}`;
}

/** Divides two series of measurements round by round. */
export function ratios(numerators: readonly number[], denominators: readonly number[]): number[] {
  return numerators.slice(0, denominators.length).map((value, index) => value / (denominators[index] ?? NaN));
}

/** Formats a difference with an explicit sign, such as `+12.3`. */
export function formatDifference(value: number): string {
  return `${value < 0 ? '' : '+'}${formatNumber(value)}`;
}
