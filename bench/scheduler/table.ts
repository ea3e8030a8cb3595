// Formats the simulation results of the scheduler benchmark as Markdown tables: targets, policy comparison,
// failure detection, parameter sweeps and workloads. Does no I/O.
import { formatTable } from '../report/format';
import { metricColumn, selectResults, type CellResult } from './cell';
import { AWK_SETTINGS } from './awk';
import { FAULT_PROFILES } from './detection';
import { meanOfMetric } from './measures';
import { formatNumber, formatCell, verdict } from './metric';
import { POLICIES, RHOS, settingOf } from './slowdown';
import { pairedRatio, percentile, ruleOfThree } from './statistics';
import { DOWNTIMES_MS, GOSSIP_INTERVALS_MS, NODES, RULES, SAMPLE_INTERVALS_MS } from './sweeps';
import { METRICS } from './targets';
import { BATCH_WORKLOADS, STEADY_WORKLOADS, COMPARISON_NODES } from './workload-comparison';

/** Counts the targets that were met, missed and not measured, and lists the names of the missed targets. */
export function countVerdicts(
  results: readonly CellResult[],
  sizes: readonly number[],
): { yes: number; no: number; unmeasured: number; missed: string[] } {
  const all = METRICS.flatMap((metric) =>
    sizes.map((nodes) => ({
      name: `${metric.name} (N=${nodes})`,
      outcome: verdict(metric, nodes, metric.measure(results, nodes)),
    })),
  );
  const count = (outcome: string): number => all.filter((entry) => entry.outcome === outcome).length;
  return {
    yes: count('yes'),
    no: count('no'),
    unmeasured: count('not measured'),
    missed: all.filter(({ outcome }) => outcome === 'no').map(({ name }) => name),
  };
}

/** Tabulates every metric with its target and verdict, with one column per cluster size. */
export function targetTable(results: readonly CellResult[], sizes: readonly number[]): string {
  return formatTable(
    ['metric', ...sizes.map((nodes) => `N = ${nodes.toLocaleString('en-US')}`)],
    METRICS.map((metric) => [
      `${metric.name}${metric.unit === '' ? '' : `, ${metric.unit}`}`,
      ...sizes.map((nodes) => formatCell(metric, nodes, metric.measure(results, nodes))),
    ]),
  );
}

/**
 * Tabulates each policy's mean slowdown, 99th percentile slowdown and migrations per process, next to the
 * slowdown of the oracle (an ideal scheduler).
 */
export function policyTable(results: readonly CellResult[], sizes: readonly number[]): string {
  const cell = (policy: (typeof POLICIES)[number], rho: number, nodes: number): string => {
    const metric = (name: string): number =>
      meanOfMetric(results, 'slowdown', settingOf(policy, rho), nodes, name);
    return Number.isNaN(metric('mean'))
      ? ''
      : `${formatNumber(metric('mean'))} (${formatNumber(metric('p99'))}) {${formatNumber(metric('movesMean'))}}`;
  };
  const missing = (policy: (typeof POLICIES)[number], rho: number, nodes: number): string => {
    const metric = (name: string): number =>
      meanOfMetric(results, 'slowdown', settingOf(policy, rho), nodes, name);
    return formatNumber((100 * metric('missing')) / (metric('missing') + metric('counted')));
  };
  const rows = sizes.flatMap((nodes) =>
    RHOS.map((rho) => [
      String(nodes),
      String(rho),
      formatNumber(meanOfMetric(results, 'slowdown', settingOf('placed', rho), nodes, 'oracleMean')),
      ...POLICIES.map((policy) => cell(policy, rho, nodes)),
      POLICIES.map((policy) => missing(policy, rho, nodes)).join('/'),
      String(selectResults(results, 'slowdown', settingOf('placed', rho), nodes).length),
    ]),
  );
  return formatTable(
    ['N', 'rho', 'oracle', 'none', 'mosix', 'balance, no placement', 'balance', 'missing, %', 'seeds'],
    rows,
  );
}

/** Tabulates failure detection times and false positives, by cluster size and fault profile. */
export function detectionTable(results: readonly CellResult[], sizes: readonly number[]): string {
  const rows = sizes.flatMap((nodes) =>
    FAULT_PROFILES.map(({ name }) => {
      const runs = selectResults(results, 'detection', name, nodes);
      const crashFreeRuns = selectResults(results, 'peace', name, nodes);
      const percentiles = (metric: string): string => {
        const all = runs.flatMap(({ samples }) => samples?.[metric] ?? []).map((ms) => ms / 1000);
        return all.length === 0
          ? ''
          : `${formatNumber(percentile(all, 0.5))} / ${formatNumber(percentile(all, 0.99))}`;
      };
      const sum = (metric: string): number =>
        metricColumn(crashFreeRuns, metric).reduce((total, value) => total + value, 0);
      const hours = sum('nodeHours');
      const crashes = runs.reduce((total, { samples }) => total + (samples?.['dead']?.length ?? 0), 0);
      const falsePositiveColumns =
        crashFreeRuns.length === 0
          ? ['', '']
          : [
              `${sum('falseDeaths')} in ${formatNumber(hours)} h${sum('falseDeaths') === 0 ? ` (< ${formatNumber(1000 * ruleOfThree(hours))} in 1,000 h)` : ''}`,
              formatNumber((sum('falseSuspicions') / hours) * 24),
            ];
      return runs.length + crashFreeRuns.length === 0
        ? []
        : [
            String(nodes),
            name,
            percentiles('suspect'),
            percentiles('dead'),
            percentiles('allKnow'),
            String(crashes),
            ...falsePositiveColumns,
          ];
    }),
  );
  return formatTable(
    [
      'N',
      'loss (%), maximum stall of a tenth of nodes (s)',
      'suspected p50 / p99, s',
      'declared dead',
      'known to all',
      'crashes',
      'false deaths in node-hours',
      'false suspicions per node-day',
    ],
    rows.filter((row) => row.length > 0),
  );
}

/**
 * Tabulates the `awk` experiment, in which many CPU-bound awk loops all start on one node, by cluster size
 * and policy.
 */
export function awkTable(results: readonly CellResult[], sizes: readonly number[]): string {
  const rows = sizes.flatMap((nodes) =>
    AWK_SETTINGS.map((setting) => {
      const runs = selectResults(results, 'awk', setting, nodes);
      const metric = (name: string): string =>
        formatNumber(meanOfMetric(results, 'awk', setting, nodes, name));
      return runs.length === 0
        ? []
        : [
            String(nodes),
            setting,
            metric('overBound'),
            metric('levelSeconds'),
            metric('movesMean'),
            metric('movesMax'),
            String(runs.length),
          ];
    }),
  );
  return formatTable(
    [
      'N',
      'policy',
      'makespan / lower bound',
      'time to balance, s',
      'migrations per process',
      'maximum',
      'seeds',
    ],
    rows.filter((row) => row.length > 0),
  );
}

/**
 * Tabulates one parameter sweep. Each row is a parameter value, with results both with and without initial
 * placement.
 */
export function sweepTable(
  results: readonly CellResult[],
  figure: 'herd' | 'sampling' | 'freeze' | 'rules',
): string {
  const values: readonly (string | number)[] = {
    herd: GOSSIP_INTERVALS_MS,
    sampling: SAMPLE_INTERVALS_MS,
    freeze: DOWNTIMES_MS,
    rules: ['all', ...RULES.map((rule) => `without-${rule}`)],
  }[figure];
  const heading = {
    herd: 'gossip interval, ms',
    sampling: 'load sampling interval, ms',
    freeze: 'migration downtime, ms',
    rules: 'rules',
  }[figure];
  const rows = values.map((value) => [
    String(value),
    ...['placed', 'balance'].flatMap((placed) => {
      const metric = (name: string): string =>
        formatNumber(meanOfMetric(results, figure, `${placed}-${value}`, NODES, name));
      return [
        metric('mean'),
        metric('movesMean'),
        `${formatNumber(100 * meanOfMetric(results, figure, `${placed}-${value}`, NODES, 'thrash'))} %`,
        metric('ageP50'),
      ];
    }),
  ]);
  return formatTable(
    [
      heading,
      ...['with placement', 'no placement'].flatMap((name) => [
        `${name}: mean slowdown`,
        'migrations',
        'thrash',
        'age p50, s',
      ]),
    ],
    rows,
  );
}

/**
 * Tabulates the workload comparison: each policy's result relative to the oracle (an ideal scheduler), for
 * each workload.
 */
export function workloadTable(results: readonly CellResult[]): string {
  const ratio = (workload: string, policy: string): string => {
    const runs = selectResults(results, 'tour', `${workload}-${policy}`, COMPARISON_NODES);
    if (runs.length === 0) return '';
    const isSteady = (STEADY_WORKLOADS as readonly string[]).includes(workload);
    const measured = isSteady
      ? pairedRatio(metricColumn(runs, 'mean'), metricColumn(runs, 'oracleMean'))
      : pairedRatio(
          metricColumn(runs, 'overOracle'),
          runs.map(() => 1),
        );
    return `${formatNumber(measured.mean)} {${formatNumber(meanOfMetric(results, 'tour', `${workload}-${policy}`, COMPARISON_NODES, 'movesMean'))}} n=${measured.count}`;
  };
  return formatTable(
    ['workload', 'compared', 'none', 'mosix', 'balance, no placement', 'balance'],
    [...STEADY_WORKLOADS, ...BATCH_WORKLOADS].map((workload) => [
      workload,
      (STEADY_WORKLOADS as readonly string[]).includes(workload)
        ? 'mean slowdown / oracle'
        : 'makespan / oracle',
      ...POLICIES.map((policy) => ratio(workload, policy)),
    ]),
  );
}
