// Aggregations that compute the values in the scheduler benchmark's table from the results of cells
// (simulation runs): means over seeds, paired comparisons and pooled percentiles. In every function, `name`
// is the experiment's name, and `setting` names one configuration within the experiment. Does no I/O.
import { mulberry32 } from '../../test/helpers/random';
import { metricColumn, selectResults, type CellResult } from './cell';
import type { Metric } from './metric';
import { estimate, meanOf, pairedRatio, percentile, type Estimate } from './statistics';

type Measure = Metric['measure'];

/** Measures the mean of one metric over all seeds, multiplied by `factor`. */
export function meanMetric(name: string, setting: string, metricName: string, factor = 1): Measure {
  return (results, nodes) =>
    unlessEmpty(
      estimate(
        metricColumn(selectResults(results, name, setting, nodes), metricName).map((value) => value * factor),
      ),
    );
}

/** Measures the ratio of two metrics of the same runs, paired by seed. */
export function ratioWithinRuns(
  name: string,
  setting: string,
  numerator: string,
  denominator: string,
): Measure {
  return (results, nodes) => {
    const runs = selectResults(results, name, setting, nodes);
    return unlessEmpty(pairedRatio(metricColumn(runs, numerator), metricColumn(runs, denominator)));
  };
}

/**
 * Measures the mean of `combine`, applied to one metric under two settings. Runs are paired by seed, because
 * equal seeds produce the same process arrivals.
 */
export function pairedMetric(
  name: string,
  first: string,
  second: string,
  metricName: string,
  combine: (first: number, second: number) => number,
): Measure {
  return (results, nodes) => {
    const secondBySeed = new Map(
      selectResults(results, name, second, nodes).map((run) => [run.seed, run.figures[metricName] ?? NaN]),
    );
    return unlessEmpty(
      estimate(
        selectResults(results, name, first, nodes).map((run) =>
          combine(run.figures[metricName] ?? NaN, secondBySeed.get(run.seed) ?? NaN),
        ),
      ),
    );
  };
}

/** Measures the maximum of one metric over all runs. */
export function maxMetric(name: string, setting: string, metricName: string): Measure {
  return (results, nodes) =>
    exactEstimate(metricColumn(selectResults(results, name, setting, nodes), metricName), (values) =>
      Math.max(...values),
    );
}

/**
 * Measures the sum of one metric over all runs divided by the sum of another metric, multiplied by `factor`.
 */
export function rate(
  name: string,
  setting: string,
  numerator: string,
  denominator: string,
  factor = 1,
): Measure {
  return (results, nodes) => {
    const runs = selectResults(results, name, setting, nodes);
    if (runs.length === 0) return undefined;
    const sum = (metricName: string): number =>
      metricColumn(runs, metricName).reduce((total, value) => total + value, 0);
    const value = (factor * sum(numerator)) / sum(denominator);
    return { mean: value, low: NaN, high: NaN, count: runs.length };
  };
}

/**
 * Measures a percentile of the pooled samples of all runs, divided by `divisor`. The 95% confidence interval
 * comes from a bootstrap that resamples whole runs 400 times.
 */
export function pooledPercentile(
  name: string,
  setting: string,
  metricName: string,
  fraction: number,
  divisor = 1,
): Measure {
  return (results, nodes) => {
    const groups = selectResults(results, name, setting, nodes)
      .map(({ samples }) =>
        (samples?.[metricName] ?? []).filter((value) => !Number.isNaN(value)).map((value) => value / divisor),
      )
      .filter((group) => group.length > 0);
    if (groups.length === 0) return undefined;
    const mean = percentile(groups.flat(), fraction);
    if (groups.length < 2) return { mean, low: NaN, high: NaN, count: groups.flat().length };
    const rng = mulberry32(7);
    const resampled = Array.from({ length: 400 }, () =>
      percentile(
        groups.flatMap(() => groups[Math.floor(rng() * groups.length)] ?? []),
        fraction,
      ),
    );
    return {
      mean,
      low: percentile(resampled, 0.025),
      high: percentile(resampled, 0.975),
      count: groups.flat().length,
    };
  };
}

/** Measures the largest sample of all runs. */
export function maxSample(name: string, setting: string, metricName: string): Measure {
  return (results, nodes) =>
    exactEstimate(
      selectResults(results, name, setting, nodes).flatMap(({ samples }) => samples?.[metricName] ?? []),
      (values) => values.reduce((max, value) => Math.max(max, value), -Infinity),
    );
}

function exactEstimate(
  values: readonly number[],
  aggregate: (values: readonly number[]) => number,
): Estimate | undefined {
  return values.length === 0
    ? undefined
    : { mean: aggregate(values), low: NaN, high: NaN, count: values.length };
}

function unlessEmpty(candidate: Estimate): Estimate | undefined {
  return candidate.count === 0 ? undefined : candidate;
}

/** Returns the mean of one metric over all seeds as a plain number, for a plot. */
export function meanOfMetric(
  results: readonly CellResult[],
  name: string,
  setting: string,
  nodes: number,
  metricName: string,
): number {
  return meanOf(metricColumn(selectResults(results, name, setting, nodes), metricName));
}
