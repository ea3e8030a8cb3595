// Builds the SVG plots of the scheduler benchmark (bench/results/scheduler-*.svg) from the results of its
// cells (simulation runs). Does no I/O.
import { meanAgeOfTable, youngerInTable } from '../../test/sim/theory/closed-forms';
import { metricColumn, selectResults, type CellResult } from './cell';
import { COLORS, renderLinePlot, type Line } from './line-plot';
import { meanOfMetric } from './measures';
import { POLICIES, RHOS, settingOf } from './slowdown';
import { estimate, percentile } from './statistics';
import { GOSSIP_INTERVALS_MS, NODES } from './sweeps';

const POLICY_LABELS = {
  none: 'none',
  mosix: 'mosix',
  balance: 'balance, no placement',
  placed: 'balance',
} as const;

/** Plots mean slowdown against utilization (rho) for each policy and for the oracle, an ideal scheduler. */
export function slowdownPlot(results: readonly CellResult[], nodes: number): string {
  const lines: Line[] = POLICIES.map((policy, index) => ({
    name: POLICY_LABELS[policy],
    color: COLORS[index] ?? 'black',
    points: RHOS.map((rho) => {
      const { mean, low, high } = estimate(
        metricColumn(selectResults(results, 'slowdown', settingOf(policy, rho), nodes), 'mean'),
      );
      return { x: rho, y: mean, low, high };
    }),
  }));
  const oracle: Line = {
    name: 'oracle',
    color: '#000000',
    dashed: true,
    points: RHOS.map((rho) => ({
      x: rho,
      y: meanOfMetric(results, 'slowdown', settingOf('placed', rho), nodes, 'oracleMean'),
    })),
  };
  return renderLinePlot({
    title: `Mean slowdown, ${nodes.toLocaleString('en-US')} nodes`,
    xLabel: 'load (rho)',
    yLabel: 'slowdown (elapsed time / time when run alone)',
    lines: [...lines, oracle],
    logY: true,
  });
}

/**
 * Plots the difference in process count between the fullest and the emptiest node over time, after CPU-bound
 * awk loops (four times as many as there are nodes) were all started on the first node.
 */
export function awkPlot(results: readonly CellResult[], nodes: number): string {
  const lines = (['mosix', 'balance', 'placed'] as const).flatMap((setting, index): Line[] => {
    const [run] = selectResults(results, 'awk', setting, nodes);
    const spread = run?.samples?.['spread'] ?? [];
    const stepSeconds = (run?.figures['makespan'] ?? NaN) / spread.length;
    return spread.length === 0 || !Number.isFinite(stepSeconds)
      ? []
      : [
          {
            name: POLICY_LABELS[setting],
            color: COLORS[index + 1] ?? 'black',
            dots: false,
            points: spread.map((y, position) => ({ x: position * stepSeconds, y })),
          },
        ];
  });
  return renderLinePlot({
    title: `${4 * nodes} awk loops started on one of ${nodes} nodes`,
    xLabel: 'seconds',
    yLabel: 'processes per node, maximum minus minimum',
    lines,
    fromY: 0,
  });
}

/**
 * Plots the cumulative distribution of the age of the load reports that scheduling decisions used, for each
 * cluster size.
 */
export function agePlot(results: readonly CellResult[], sizes: readonly number[]): string {
  const lines = sizes.map((nodes, index): Line => {
    const ages = selectResults(results, 'slowdown', settingOf('placed', 0.7), nodes).flatMap(
      ({ samples }) => samples?.['ages'] ?? [],
    );
    return {
      name: `N = ${nodes.toLocaleString('en-US')}`,
      color: COLORS[index] ?? 'black',
      dots: false,
      points: ages.length === 0 ? [] : quantiles(ages),
    };
  });
  return renderLinePlot({
    title: 'Age of load information at decisions, rho 0.7',
    xLabel: 'age, s',
    yLabel: 'cumulative fraction of decisions',
    lines,
    fromY: 0,
  });
}

function quantiles(values: readonly number[]): { x: number; y: number }[] {
  return Array.from({ length: 101 }, (_, index) => ({ x: percentile(values, index / 100), y: index / 100 }));
}

/** Plots percentiles of the failure detection time against cluster size, with 1% message loss. */
export function detectionPlot(results: readonly CellResult[], sizes: readonly number[]): string {
  const line = (name: string, sampleName: string, fraction: number, index: number): Line => ({
    name,
    color: COLORS[index] ?? 'black',
    points: sizes.flatMap((nodes) => {
      const values = selectResults(results, 'detection', 'loss-1', nodes).flatMap(
        ({ samples }) => samples?.[sampleName] ?? [],
      );
      return values.length === 0 ? [] : [{ x: nodes, y: percentile(values, fraction) / 1000 }];
    }),
  });
  const targets = (name: string, values: readonly number[], index: number): Line => ({
    name,
    color: COLORS[index] ?? 'black',
    dashed: true,
    dots: false,
    points: sizes.map((x, position) => ({ x, y: values[position] ?? NaN })),
  });
  return renderLinePlot({
    title: 'Node failure detection, 1 % of messages lost',
    xLabel: 'nodes',
    yLabel: 'seconds after the failure',
    logX: true,
    fromY: 0,
    lines: [
      line('suspected, p50', 'suspect', 0.5, 0),
      line('suspected, p99', 'suspect', 0.99, 1),
      line('dead, p50', 'dead', 0.5, 2),
      line('dead, p99', 'dead', 0.99, 3),
      line('known to all, p99', 'allKnow', 0.99, 4),
      targets('dead p99, target', [2.9, 6.3, 7.5, 8.9], 3),
    ],
  });
}

/** Plots mean slowdown against the gossip interval, which determines how stale the load reports are. */
export function herdPlot(results: readonly CellResult[]): string {
  const line = (name: string, placed: string, index: number): Line => ({
    name,
    color: COLORS[index] ?? 'black',
    points: GOSSIP_INTERVALS_MS.map((ms) => {
      const { mean, low, high } = estimate(
        metricColumn(selectResults(results, 'herd', `${placed}-${ms}`, NODES), 'mean'),
      );
      return { x: ms, y: mean, low, high };
    }),
  });
  const none = meanOfMetric(results, 'herd', 'none', NODES, 'mean');
  return renderLinePlot({
    title: `Freshness of load reports, ${NODES} nodes, rho 0.8`,
    xLabel: 'gossip interval, ms',
    yLabel: 'mean slowdown',
    logX: true,
    fromY: 1,
    lines: [
      line('balance', 'placed', 0),
      line('balance, no placement', 'balance', 1),
      {
        name: 'none',
        color: '#000000',
        dashed: true,
        dots: false,
        points: Number.isNaN(none) ? [] : GOSSIP_INTERVALS_MS.map((x) => ({ x, y: none })),
      },
    ],
  });
}

/**
 * Plots the theoretical age distribution of the entries in a 256-node load table, for three gossip window
 * sizes. A separate test checks that krg's real load table matches the theory.
 */
export function theoryPlot(): string {
  const lines = [8, 32, 64].map((window, index): Line => ({
    name: `windows of ${window}, mean ${meanAgeOfTable(256, window).toFixed(1)}`,
    color: COLORS[index] ?? 'black',
    dots: false,
    points: Array.from({ length: 81 }, (_, position) => ({
      x: position / 2,
      y: youngerInTable(256, window, position / 2),
    })),
  }));
  return renderLinePlot({
    title: 'Load table entries below a given age, 256 nodes (closed form)',
    xLabel: 'age, rounds',
    yLabel: 'entries',
    lines,
    fromY: 0,
  });
}
