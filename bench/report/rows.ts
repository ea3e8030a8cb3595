// The rows of the one table: what was measured, what it should be, whether it is, and what stands beside it.
// Pure.
import { formatNumber, formatSpread, formatTable, type Spread } from './format';

/** Fewer rounds than this make no median; the verdict says how many there were. */
export const ROUNDS = 7;

/** What a figure should be. `within`: at most `off` above or below. */
export type Target =
  | { readonly kind: 'at most' | 'below' | 'at least'; readonly value: number }
  | { readonly kind: 'within'; readonly value: number; readonly off: number };

/** Somebody else who does the same in the same run; `why` says why there is no figure of his. */
export interface Baseline {
  readonly name: string;
  readonly value?: Spread;
  readonly why?: string;
}

export interface Row {
  readonly what: string;
  /** ms, s, MB/s; empty for a ratio. */
  readonly unit: string;
  /** Without one `why` says what prevented it. */
  readonly value?: Spread;
  readonly why?: string;
  readonly target?: Target;
  readonly peers?: readonly Baseline[];
}

/** Why a figure is missing, of what went wrong: the last line that was said. */
export function formatFailure(error: unknown): string {
  const why = error instanceof Error ? error.message : String(error);
  return `${FAILED}${(why.trim().split('\n').at(-1) ?? '').slice(0, 160)}`;
}

/** Whether something went wrong with the figure, other than being left out. */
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
 * Whether the median reaches the target: `yes`, `no`, with the number of rounds where they are few; `not
 * measured`; a dash without a target.
 */
export function verdict({ value, target }: Row): string {
  if (value === undefined || value.count === 0 || !Number.isFinite(value.median)) return 'not measured';
  if (target === undefined) return '-';
  const result = meets(value.median, target) ? 'yes' : 'no';
  return value.count < ROUNDS ? `${result} (n=${value.count})` : result;
}

/** Whether it was measured, and is not what it should be. */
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

/** All rows as one table in Markdown. */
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

/** How many targets are reached, and which are not; a figure that failed counts as a target. */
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

/** The ratio of two series, round by round, for a row whose figure is one. */
export function ratios(numerators: readonly number[], denominators: readonly number[]): number[] {
  return numerators.slice(0, denominators.length).map((value, index) => value / (denominators[index] ?? NaN));
}

/** `+12.3`: what one costs more than the other, with its sign. */
export function formatDifference(value: number): string {
  return `${value < 0 ? '' : '+'}${formatNumber(value)}`;
}
