// A line of the table: a figure that has a target at each size, how it is got from the cells, and the
// verdict. Pure.
import type { CellResult } from './cell';
import type { Estimate } from './statistics';

export interface Target {
  readonly kind: 'at most' | 'at least';
  readonly value: number;
}

export interface Metric {
  readonly name: string;
  readonly unit: string;
  /** By number of nodes; sizes that are missing have none. */
  readonly targets: Readonly<Record<number, number>>;
  readonly kind: Target['kind'];
  /** Undefined where nothing was run. */
  readonly measure: (results: readonly CellResult[], nodes: number) => Estimate | undefined;
}

/** `open`: the interval holds the target, so that more runs could turn the verdict. */
export type Verdict = 'yes' | 'no' | 'not measured' | '-';

export function verdict({ targets, kind }: Metric, nodes: number, measured: Estimate | undefined): Verdict {
  const target = targets[nodes];
  if (measured === undefined || measured.count === 0 || Number.isNaN(measured.mean))
    return target === undefined ? '-' : 'not measured';
  if (target === undefined) return '-';
  return (kind === 'at most' ? measured.mean <= target : measured.mean >= target) ? 'yes' : 'no';
}

/** Whether the interval holds the target, so that more runs could turn the verdict. */
export function isInconclusive({ targets }: Metric, nodes: number, measured: Estimate | undefined): boolean {
  const target = targets[nodes];
  return target !== undefined && measured !== undefined && measured.low < target && target < measured.high;
}

/** `1.032 [1.028, 1.036] (at most 1.03) no?, 20 runs`. */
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

/** Four digits that matter, without an exponent. */
export function formatNumber(value: number): string {
  if (value === Infinity) return '∞';
  if (!Number.isFinite(value)) return '-';
  const size = Math.abs(value);
  if (size >= 1000) return Math.round(value).toLocaleString('en-US');
  const digits = size === 0 ? 0 : Math.max(0, (size < 1 ? 2 : 3) - Math.floor(Math.log10(size)));
  return Number(value.toFixed(Math.min(6, digits))).toString();
}
