// The metrics of the scheduler benchmark: the targets at 3, 100, 1,000 and 10,000 nodes, and
// how each metric is computed from the simulation results. Slowdown is a process's elapsed time divided by
// its CPU time, rho is the cluster's utilization, and the oracle is an ideal scheduler.
import {
  meanMetric,
  maxMetric,
  maxSample,
  pairedMetric,
  pooledPercentile,
  rate,
  ratioWithinRuns,
} from './measures';
import type { Metric } from './metric';
import { settingOf } from './slowdown';

type TargetsBySize = readonly [number, number, number, number];

function defineMetric(
  name: string,
  unit: string,
  targetsBySize: TargetsBySize | undefined,
  measure: Metric['measure'],
  kind: Metric['kind'] = 'at most',
): Metric {
  const targets: Metric['targets'] =
    targetsBySize === undefined
      ? {}
      : { 3: targetsBySize[0], 100: targetsBySize[1], 1000: targetsBySize[2], 10000: targetsBySize[3] };
  return { name, unit, targets, kind, measure };
}

const atAllSizes = (value: number): TargetsBySize => [value, value, value, value];
const placedAtRho70 = settingOf('placed', 0.7);
const excessRatio = (first: number, second: number): number => (second - 1) / (first - 1);

export const METRICS: readonly Metric[] = [
  defineMetric(
    'gossip rounds to reach all nodes, 5 % loss, maximum of 40 runs',
    '',
    [3, 8, 11, 15],
    maxSample('spread', 'loss-5', 'rounds'),
  ),
  defineMetric('gossip rounds to reach all nodes, 5 % loss, mean', '', undefined, pooledMean('rounds')),
  defineMetric(
    'time to spread a death notice to all nodes, p50',
    's',
    [0.5, 1.5, 2, 2.6],
    pooledPercentile('detection', 'loss-1', 'spread', 0.5, 1000),
  ),
  defineMetric(
    'age of load information at a decision, p50',
    's',
    [0.1, 0.4, 0.4, 0.5],
    meanMetric('slowdown', placedAtRho70, 'ageP50'),
  ),
  defineMetric(
    'age of load information at a decision, p99',
    's',
    [0.3, 0.9, 0.9, 1],
    meanMetric('slowdown', placedAtRho70, 'ageP99'),
  ),
  defineMetric(
    'traffic sent per node',
    'KB/s',
    [3, 14, 14, 16],
    meanMetric('slowdown', placedAtRho70, 'bytes', 1e-3),
  ),
  defineMetric(
    'agent crash detected, machine still up, p99',
    'ms',
    atAllSizes(50),
    pooledPercentile('detection', 'agent-loss-1', 'suspect', 0.99),
  ),
  defineMetric(
    'failed node suspected, p50',
    's',
    [0.8, 0.9, 0.9, 0.9],
    pooledPercentile('detection', 'loss-1', 'suspect', 0.5, 1000),
  ),
  defineMetric(
    'failed node suspected, p99',
    's',
    [1.4, 2.9, 2.9, 2.9],
    pooledPercentile('detection', 'loss-1', 'suspect', 0.99, 1000),
  ),
  defineMetric(
    'failed node declared dead, p50',
    's',
    [2.3, 3.9, 5.4, 6.9],
    pooledPercentile('detection', 'loss-1', 'dead', 0.5, 1000),
  ),
  defineMetric(
    'failed node declared dead, p99',
    's',
    [2.9, 6.3, 7.5, 8.9],
    pooledPercentile('detection', 'loss-1', 'dead', 0.99, 1000),
  ),
  defineMetric(
    'node failure known to all nodes, p99',
    's',
    [3.3, 7.7, 9.5, 11.7],
    pooledPercentile('detection', 'loss-1', 'allKnow', 0.99, 1000),
  ),
  defineMetric(
    'false deaths in 1,000 node-hours, 1 % loss',
    '',
    atAllSizes(0.001),
    rate('peace', 'loss-1', 'falseDeaths', 'nodeHours', 1000),
  ),
  defineMetric(
    'false deaths in 1,000 node-hours, 1 % loss, a tenth of nodes stalled up to 2 s',
    '',
    [0, 0, 1, 1],
    rate('peace', 'loss-1-stall-2', 'falseDeaths', 'nodeHours', 1000),
  ),
  defineMetric(
    'mean slowdown relative to the oracle, rho 0.5',
    '',
    [1.06, 1.02, 1.02, 1.02],
    ratioWithinRuns('slowdown', settingOf('placed', 0.5), 'mean', 'oracleMean'),
  ),
  defineMetric(
    'mean slowdown relative to the oracle, rho 0.7',
    '',
    [1.1, 1.03, 1.03, 1.03],
    ratioWithinRuns('slowdown', placedAtRho70, 'mean', 'oracleMean'),
  ),
  defineMetric(
    'mean slowdown relative to the oracle, rho 0.9',
    '',
    [1.1, 1.2, 1.15, 1.15],
    ratioWithinRuns('slowdown', settingOf('placed', 0.9), 'mean', 'oracleMean'),
  ),
  defineMetric(
    'excess slowdown of the MOSIX rule relative to krg, rho 0.7',
    '',
    [1.3, 10, 10, 10],
    pairedMetric('slowdown', placedAtRho70, settingOf('mosix', 0.7), 'mean', excessRatio),
    'at least',
  ),
  defineMetric(
    'mean slowdown without migration relative to krg, rho 0.7',
    '',
    [1.8, 2.5, 3, 3],
    pairedMetric('slowdown', placedAtRho70, settingOf('none', 0.7), 'mean', (ours, theirs) => theirs / ours),
    'at least',
  ),
  defineMetric(
    'migrations per process, mean, rho 0.7',
    '',
    [0.2, 0.05, 0.03, 0.03],
    meanMetric('slowdown', placedAtRho70, 'movesMean'),
  ),
  defineMetric(
    'migrations per process, maximum, rho 0.7',
    '',
    [7, 4, 4, 4],
    maxMetric('slowdown', placedAtRho70, 'movesMax'),
  ),
  defineMetric(
    'migrations within 10 s of the previous one, rho 0.7',
    '%',
    [4, 1, 1, 1],
    meanMetric('slowdown', placedAtRho70, 'thrash', 100),
  ),
  defineMetric(
    'migrations reversed within 30 s, rho 0.7',
    '%',
    [8, 0.5, 1, 1],
    meanMetric('slowdown', placedAtRho70, 'pingPong', 100),
  ),
  defineMetric(
    'awk pile-up, migration only: makespan / lower bound',
    '',
    [1.01, 1.05, 1.06, 1.4],
    meanMetric('awk', 'balance', 'overBound'),
  ),
  defineMetric(
    'awk pile-up, with placement: makespan / lower bound',
    '',
    [1.01, 1.02, 1.02, 1.06],
    meanMetric('awk', 'placed', 'overBound'),
  ),
  defineMetric(
    'awk pile-up, migration only: time to balance',
    's',
    [4, 30, 180, 1000],
    meanMetric('awk', 'balance', 'levelSeconds'),
  ),
  defineMetric(
    'awk pile-up, with placement: time to balance',
    's',
    [1, 3, 20, 150],
    meanMetric('awk', 'placed', 'levelSeconds'),
  ),
  defineMetric(
    'reservations denied, rho 0.7',
    '%',
    atAllSizes(20),
    meanMetric('slowdown', placedAtRho70, 'denied', 100),
  ),
];

function pooledMean(sampleName: string): Metric['measure'] {
  return (results, nodes) => {
    const values = results
      .filter((run) => run.figure === 'spread' && run.setting === 'loss-5' && run.nodes === nodes)
      .flatMap(({ samples }) => samples?.[sampleName] ?? []);
    return values.length === 0
      ? undefined
      : {
          mean: values.reduce((sum, value) => sum + value, 0) / values.length,
          low: NaN,
          high: NaN,
          count: values.length,
        };
  };
}
