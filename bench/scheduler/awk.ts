// Figure awk: four loops a node, all started on the first one at once, as everybody tries it. Makespan over
// the bound, and when they are level.
import type { ClusterWatch } from '../../test/sim/engine/api';
import { simulate } from '../../test/sim/engine/simulate';
import { awk } from '../../test/sim/workloads/catalog';
import { lowerBoundMs } from '../../test/sim/workloads/oracle';
import { nodeShapes, placed } from '../../test/sim/workloads/workload';
import type { Cell, Measurements } from './cell';
import { costMetrics } from './slowdown-run';

export const AWK_SETTINGS = ['none', 'mosix', 'balance', 'placed'] as const;

const SAMPLE_INTERVAL_MS = 500;
/** Until then the nodes get to know each other; then a shell starts a loop a millisecond. */
const START_MS = 5_000;
const START_INTERVAL_MS = 1;
/** A run that takes more than this many times the bound is ended; its makespan is infinite. */
const TIMEOUT_FACTOR = 6;

/** Length of a loop: a minute, or ten where even sharing them out takes minutes. */
export function loopSeconds(nodes: number): number {
  return nodes >= 1_000 ? 600 : 60;
}

export function awkCells(sizes: readonly number[], seeds: readonly number[]): Cell[] {
  return sizes.flatMap((nodes) =>
    AWK_SETTINGS.filter((setting) => setting !== 'none' || nodes <= 3).flatMap((setting) =>
      seeds.map((seed): Cell => ({
        figure: 'awk',
        setting,
        nodes,
        seed,
        costSeconds: nodes * loopSeconds(nodes) * 6 * 2e-4,
        run: () => runAwk(nodes, setting, seed),
      })),
    ),
  );
}

function runAwk(nodes: number, setting: (typeof AWK_SETTINGS)[number], seed: number): Measurements {
  const shapes = nodeShapes(nodes);
  const unplacedWorkload = awk({
    length: loopSeconds(nodes),
    startMs: START_MS,
    intervalMs: START_INTERVAL_MS,
  });
  const arrivals = [...unplacedWorkload(shapes, () => 0)];
  const boundSeconds = (lowerBoundMs(shapes, arrivals) - START_MS) / 1000;
  const spread: { atMs: number; difference: number }[] = [];
  const observe = (view: ClusterWatch): void => {
    const counts = view.processes();
    if (view.nowMs > START_MS)
      spread.push({
        atMs: view.nowMs - START_MS,
        difference:
          counts.reduce((max, count) => Math.max(max, count), 0) -
          counts.reduce((min, count) => Math.min(min, count), Infinity),
      });
  };
  const result = simulate({
    nodes: shapes,
    seed,
    seconds: START_MS / 1000 + TIMEOUT_FACTOR * boundSeconds,
    untilDone: true,
    policy: setting === 'placed' ? 'balance' : setting,
    network: { loss: 0.01 },
    workload: setting === 'placed' ? placed(unplacedWorkload) : unplacedWorkload,
    watch: { everyMs: SAMPLE_INTERVAL_MS, observe },
  });
  const makespan = result.unfinished > 0 ? Infinity : result.makespanSeconds - START_MS / 1000;
  // Level counts from when all have been started.
  const firstBalanced = spread.find(
    ({ atMs, difference }) => atMs >= arrivals.length * START_INTERVAL_MS && difference <= 1,
  );
  return {
    figures: {
      makespan,
      overBound: makespan / boundSeconds,
      levelSeconds: firstBalanced === undefined ? NaN : firstBalanced.atMs / 1000,
      moved: result.counters.migrations,
      ...costMetrics(result),
      movesMean: result.ended.reduce((sum, { migrations }) => sum + migrations, 0) / result.ended.length,
      movesMax: result.ended.reduce((max, { migrations }) => Math.max(max, migrations), 0),
    },
    samples: { spread: downsample(spread.map(({ difference }) => difference)) },
  };
}

// At most 200 points of a curve are kept.
function downsample(values: readonly number[]): number[] {
  const stride = Math.ceil(values.length / 200);
  return values.filter((_, index) => index % stride === 0);
}
