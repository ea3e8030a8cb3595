// Means with confidence intervals, and percentiles. Pure.

/**
 * A mean over runs that differ in their seed alone, with its 95 % confidence interval by Student's t; NaN
 * ends of a single run.
 */
export interface Estimate {
  readonly mean: number;
  readonly low: number;
  readonly high: number;
  /** How many runs. */
  readonly count: number;
}

// Student's t, 97.5 %, by degrees of freedom from 1 on (tables of the distribution); above 30 it is within
// 0.05 of 1.96 + 2.4/df.
const T975 = [
  12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.16, 2.145, 2.131,
  2.12, 2.11, 2.101, 2.093, 2.086, 2.08, 2.074, 2.069, 2.064, 2.06, 2.056, 2.052, 2.048, 2.045, 2.042,
];

/** Of figures of independent runs; those that are no number are left out. */
export function estimate(values: readonly number[]): Estimate {
  const finite = values.filter(Number.isFinite);
  const count = finite.length;
  const mean = finite.reduce((sum, value) => sum + value, 0) / count;
  if (count < 2) return { mean, low: NaN, high: NaN, count };
  const variance = finite.reduce((sum, value) => sum + (value - mean) ** 2, 0) / (count - 1);
  const halfWidth = (T975[count - 2] ?? 1.96 + 2.4 / (count - 1)) * Math.sqrt(variance / count);
  return { mean, low: mean - halfWidth, high: mean + halfWidth, count };
}

/** The ratio of two series run by run: both had the same births, so what they have in common cancels. */
export function pairedRatio(numerators: readonly number[], denominators: readonly number[]): Estimate {
  return estimate(
    numerators.slice(0, denominators.length).map((value, index) => value / (denominators[index] ?? NaN)),
  );
}

/** The value below which that part of them lies (nearest rank); NaN of nothing. */
export function percentile(values: readonly number[] | Float64Array, fraction: number): number {
  const sorted = Float64Array.from(values).sort();
  return sorted[Math.min(sorted.length - 1, Math.max(0, Math.ceil(fraction * sorted.length) - 1))] ?? NaN;
}

export function meanOf(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

/**
 * Nothing happened in `trials`: with 95 % confidence it happens less often than this a trial (the rule of
 * three).
 */
export function ruleOfThree(trials: number): number {
  return 3 / trials;
}
