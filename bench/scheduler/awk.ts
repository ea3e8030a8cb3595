// The `awk` experiment of the scheduler benchmark, which simulates the usual first test of a cluster: four
// CPU-bound loops per node, all started on the first node. Measures the makespan relative to its lower bound,
// and the time until the loops are evenly distributed.
import type { ClusterWatch } from '../../test/sim/engine/api';
import { simulate } from '../../test/sim/engine/simulate';
import { awk } from '../../test/sim/workloads/catalog';
import { lowerBoundMs } from '../../test/sim/workloads/oracle';
import { nodeShapes, placed } from '../../test/sim/workloads/workload';
import type { Cell, Measurements } from './cell';
import { costMetrics } from './slowdown-run';

export const AWK_SETTINGS = ['none', 'mosix', 'balance', 'placed'] as const;

const SAMPLE_INTERVAL_MS = 500;
/** The nodes discover each other until this time. A shell then starts one loop per millisecond. */
const START_MS = 5_000;
const START_INTERVAL_MS = 1;
/** A run is aborted after this multiple of the lower bound, and its makespan counts as infinite. */
const TIMEOUT_FACTOR = 6;

/**
 * Returns the CPU seconds of one loop: one minute, or ten minutes in clusters so large that distributing the
 * loops alone takes minutes.
 */
export function loopSeconds(nodes: number): number {
  return nodes >= 1_000 ? 600 : 60;
}

/** Returns the cells (simulation runs) of the `awk` experiment for every cluster size, policy and seed. */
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

async function runAwk(
  nodes: number,
  setting: (typeof AWK_SETTINGS)[number],
  seed: number,
): Promise<Measurements> {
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
  const result = await simulate({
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
  // The cluster can count as balanced only after all loops have started.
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

// Reduces a curve to at most 200 points.
function downsample(values: readonly number[]): number[] {
  const stride = Math.ceil(values.length / 200);
  return values.filter((_, index) => index % stride === 0);
}
