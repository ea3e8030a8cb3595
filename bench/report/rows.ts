// The rows of the one table: what was measured, what it should be, whether it is, and what stands beside it.
// Pure.
import { short, shown, table, type Spread } from './figures';

/** Fewer rounds than this make no median; the verdict says how many there were. */
export const ROUNDS = 7;

/** What a figure should be. `within`: at most `off` above or below. */
export type Target =
  | { readonly kind: 'at most' | 'below' | 'at least'; readonly value: number }
  | { readonly kind: 'within'; readonly value: number; readonly off: number };

/** Somebody else who does the same in the same run; `why` says why there is no figure of his. */
export interface Peer {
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
  readonly peers?: readonly Peer[];
}

/** Why a figure is missing, of what went wrong: the last line that was said. */
export function failure(error: unknown): string {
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
  const word = meets(value.median, target) ? 'yes' : 'no';
  return value.count < ROUNDS ? `${word} (n=${value.count})` : word;
}

/** Whether it was measured, and is not what it should be. */
export function isMissed(row: Row): boolean {
  return /^no( \(|$)/.test(verdict(row));
}

function wanted({ target, unit }: Row): string {
  if (target === undefined) return '-';
  const limit =
    target.kind === 'within'
      ? `${target.value.toFixed(2)} ± ${target.off}`
      : `${target.kind} ${target.value}`;
  return unit === '' ? limit : `${limit} ${unit}`;
}

function written(value: Spread | undefined, why: string | undefined, unit: string): string {
  if (value === undefined || value.count === 0) return why ?? '-';
  return `${shown(value, true)}${unit === '' ? '' : ` ${unit}`}`;
}

function beside({ peers = [], unit }: Row): string {
  return peers.map(({ name, value, why }) => `${name} ${written(value, why, unit)}`).join('; ');
}

/** All rows as one table in Markdown. */
export function rowTable(rows: readonly Row[]): string {
  return table(
    ['figure', 'target', 'reached', 'krg: median (least-greatest)', 'beside it, in the same run'],
    rows.map((row) => [
      row.what,
      wanted(row),
      verdict(row),
      written(row.value, row.why, row.unit),
      beside(row),
    ]),
  );
}

/** How many targets are reached, and which are not; a figure that failed counts as a target. */
export function summary(rows: readonly Row[]): string {
  const aimed = rows.filter(
    (row) => row.target !== undefined || (row.value === undefined && row.why !== undefined),
  );
  const list = (title: string, isMeant: (row: Row) => boolean): string => {
    const found = aimed.filter(isMeant).map((row) => row.what);
    return found.length === 0 ? '' : ` ${title}: ${found.join('; ')}.`;
  };
  return `${aimed.filter((row) => verdict(row).startsWith('yes')).length} of ${aimed.length} targets reached.${list('Missed', isMissed)}${list('Not measured', (row) => verdict(row) === 'not measured')}`;
}

/** The ratio of two series, round by round, for a row whose figure is one. */
export function ratios(over: readonly number[], under: readonly number[]): number[] {
  return over.slice(0, under.length).map((value, index) => value / (under[index] ?? NaN));
}

/** `+12.3`: what one costs more than the other, with its sign. */
export function more(value: number): string {
  return `${value < 0 ? '' : '+'}${short(value)}`;
}
