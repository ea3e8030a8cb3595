// A metric is one row of the scheduler benchmark's table. A metric has targets by cluster size, and a
// function that computes the value from the simulation results. This module decides whether a target is met,
// and formats the table entry. Does no I/O.
import type { CellResult } from './cell';
import type { Estimate } from './statistics';

export interface Target {
  readonly kind: 'at most' | 'at least';
  readonly value: number;
}

export interface Metric {
  readonly name: string;
  readonly unit: string;
  /** The targets by number of nodes. A size that is not listed has no target. */
  readonly targets: Readonly<Record<number, number>>;
  readonly kind: Target['kind'];
  /** Returns undefined if no run exists for this size. */
  readonly measure: (results: readonly CellResult[], nodes: number) => Estimate | undefined;
}

/** Whether a target is met; `-` means that there is no target. */
export type Verdict = 'yes' | 'no' | 'not measured' | '-';

/** Compares the measured mean with the metric's target for a cluster of `nodes` nodes. */
export function verdict({ targets, kind }: Metric, nodes: number, measured: Estimate | undefined): Verdict {
  const target = targets[nodes];
  if (measured === undefined || measured.count === 0 || Number.isNaN(measured.mean))
    return target === undefined ? '-' : 'not measured';
  if (target === undefined) return '-';
  return (kind === 'at most' ? measured.mean <= target : measured.mean >= target) ? 'yes' : 'no';
}

/**
 * Returns whether the confidence interval contains the target, in which case more runs could change the
 * verdict.
 */
export function isInconclusive({ targets }: Metric, nodes: number, measured: Estimate | undefined): boolean {
  const target = targets[nodes];
  return target !== undefined && measured !== undefined && measured.low < target && target < measured.high;
}

/** Formats one table entry: the mean, the confidence interval, the target and the verdict. */
export function formatCell(metric: Metric, nodes: number, measured: Estimate | undefined): string {
  const target = metric.targets[nodes];
  const targetText = target === undefined ? '' : ` (${metric.kind === 'at most' ? '≤' : '≥'} ${target})`;
  if (measured === undefined || measured.count === 0 || Number.isNaN(measured.mean))
    return target === undefined ? '' : `not measured${targetText}`;
  const interval =
    Number.isFinite(measured.low) && measured.low !== measured.high
      ? ` [${formatNumber(measured.low)}, ${formatNumber(measured.high)}]`
      : '';
  const outcome = verdict(metric, nodes, measured);
  const verdictText =
    outcome === '-' ? '' : ` **${outcome}${isInconclusive(metric, nodes, measured) ? '?' : ''}**`;
  return `${formatNumber(measured.mean)}${interval}${targetText}${verdictText}, n=${measured.count}`;
}

/**
 * Formats a number without an exponent: up to four significant digits, up to three below 1, and a whole
 * number from 1,000 upward.
 */
export function formatNumber(value: number): string {
  if (value === Infinity) return '∞';
  if (!Number.isFinite(value)) return '-';
  const size = Math.abs(value);
  if (size >= 1000) return Math.round(value).toLocaleString('en-US');
  const digits = size === 0 ? 0 : Math.max(0, (size < 1 ? 2 : 3) - Math.floor(Math.log10(size)));
  return Number(value.toFixed(Math.min(6, digits))).toString();
}
