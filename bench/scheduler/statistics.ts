// Statistics for the scheduler benchmark: means with confidence intervals, and percentiles.

/**
 * A mean over runs that differ only in their seed, with a 95% confidence interval from Student's t
 * distribution. `low` and `high` are NaN for a single run. measures.ts also uses this type for maxima, rates
 * and percentiles.
 */
export interface Estimate {
  readonly mean: number;
  readonly low: number;
  readonly high: number;
  /** The number of values behind the estimate. */
  readonly count: number;
}

// The 97.5% quantiles of Student's t distribution for 1 to 30 degrees of freedom (df), from standard tables.
// Above 30, the approximation 1.96 + 2.4/df is accurate to within 0.05.
const T975 = [
  12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.16, 2.145, 2.131,
  2.12, 2.11, 2.101, 2.093, 2.086, 2.08, 2.074, 2.069, 2.064, 2.06, 2.056, 2.052, 2.048, 2.045, 2.042,
];

/** Estimates the mean of values from independent runs. Ignores NaN and infinite values. */
export function estimate(values: readonly number[]): Estimate {
  const finite = values.filter(Number.isFinite);
  const count = finite.length;
  const mean = finite.reduce((sum, value) => sum + value, 0) / count;
  if (count < 2) return { mean, low: NaN, high: NaN, count };
  const variance = finite.reduce((sum, value) => sum + (value - mean) ** 2, 0) / (count - 1);
  const halfWidth = (T975[count - 2] ?? 1.96 + 2.4 / (count - 1)) * Math.sqrt(variance / count);
  return { mean, low: mean - halfWidth, high: mean + halfWidth, count };
}

/**
 * Estimates the mean ratio of two series, paired by run. Both values of a pair come from the same process
 * arrivals, so the randomness of the workload largely cancels out.
 */
export function pairedRatio(numerators: readonly number[], denominators: readonly number[]): Estimate {
  return estimate(
    numerators.slice(0, denominators.length).map((value, index) => value / (denominators[index] ?? NaN)),
  );
}

/**
 * Returns the percentile for a `fraction` between 0 and 1, by the nearest-rank method. Returns NaN for an
 * empty input.
 */
export function percentile(values: readonly number[] | Float64Array, fraction: number): number {
  const sorted = Float64Array.from(values).sort();
  return sorted[Math.min(sorted.length - 1, Math.max(0, Math.ceil(fraction * sorted.length) - 1))] ?? NaN;
}

export function meanOf(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

/**
 * The statistical rule of three. If an event never occurred in `trials` trials, returns the 95% upper
 * confidence bound for its probability per trial.
 */
export function ruleOfThree(trials: number): number {
  return 3 / trials;
}
