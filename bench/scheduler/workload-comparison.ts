// The `tour` experiment of the scheduler benchmark. Runs ten workloads on 100 simulated nodes under every
// policy, and compares each result with the oracle (an ideal scheduler). Steady workloads are compared by
// mean slowdown, and batch workloads by makespan.
import { churn, nodesFor, WORKLOADS } from '../../test/sim/workloads/catalog';
import { lowerBoundMs, oracle } from '../../test/sim/workloads/oracle';
import { placed, type Arrival, type Workload } from '../../test/sim/workloads/workload';
import type { Fault } from '../../test/sim/engine/api';
import { simulate } from '../../test/sim/engine/simulate';
import { mulberry32 } from '../../test/helpers/random';
import type { Cell, Measurements } from './cell';
import { DOWNTIME_MS, POLICIES, type BenchPolicy } from './slowdown';
import { costMetrics, runSteadyWorkload } from './slowdown-run';

export const COMPARISON_NODES = 100;

/**
 * Workloads in which processes keep arriving. In contrast, a batch workload has a fixed number of processes.
 */
export const STEADY_WORKLOADS = [
  'hbd',
  'interactive',
  'borg',
  'hot-spots',
  'unequal',
  'memory-hogs',
  'fork-trees',
  'churn',
] as const;
export const BATCH_WORKLOADS = ['flash-crowd', 'bursts'] as const;

/** Returns the cells (simulation runs) of the `tour` experiment for every workload, policy and seed. */
export function comparisonCells(seeds: readonly number[]): Cell[] {
  return [...STEADY_WORKLOADS, ...BATCH_WORKLOADS].flatMap((workload) =>
    POLICIES.flatMap((policy) =>
      seeds.map((seed): Cell => ({
        figure: 'tour',
        setting: `${workload}-${policy}`,
        nodes: COMPARISON_NODES,
        seed,
        costSeconds: 30,
        run: () =>
          (STEADY_WORKLOADS as readonly string[]).includes(workload)
            ? runSteady(workload, policy, seed)
            : runBatch(workload, policy, seed),
      })),
    ),
  );
}

const COUNT_SECONDS = 400;

function runSteady(name: string, policy: BenchPolicy, seed: number): Promise<Measurements> {
  const nodes = nodesFor(name, COMPARISON_NODES);
  const outages = name === 'churn' ? churn(nodes, mulberry32(seed), COUNT_SECONDS) : [];
  return runSteadyWorkload({
    nodes,
    seed,
    workload: WORKLOADS[name]?.({ seconds: 450 }) ?? fail(name),
    policy: policy === 'placed' ? 'balance' : policy,
    placed: policy === 'placed',
    warmUpSeconds: 115,
    countSeconds: COUNT_SECONDS,
    seconds: 900,
    migration: { freezeMs: DOWNTIME_MS },
    faults: outages.map(({ atMs, node, downMs }): Fault => ({
      atMs: Math.round(atMs),
      kind: 'crash',
      node,
      backAfterMs: downMs,
    })),
  });
}

/** The workload starts at this time, after the nodes have discovered each other. */
const START_MS = 5_000;

async function runBatch(name: string, policy: BenchPolicy, seed: number): Promise<Measurements> {
  const nodes = nodesFor(name, COMPARISON_NODES);
  const arrivals: Arrival[] = [];
  const workload = WORKLOADS[name]?.({ startMs: START_MS }) ?? fail(name);
  const recordingWorkload: Workload = (cluster, rng) => {
    arrivals.push(...workload(cluster, rng));
    return arrivals;
  };
  const result = await simulate({
    nodes,
    seed,
    seconds: 7_200,
    untilDone: true,
    policy: policy === 'placed' ? 'balance' : policy,
    workload: policy === 'placed' ? placed(recordingWorkload) : recordingWorkload,
    network: { loss: 0.01 },
    migration: { freezeMs: DOWNTIME_MS },
  });
  const makespan = result.unfinished > 0 ? Infinity : result.makespanSeconds - START_MS / 1000;
  return {
    figures: {
      makespan,
      overBound: (1000 * makespan) / (lowerBoundMs(nodes, arrivals) - START_MS),
      overOracle: (1000 * makespan) / (oracle(nodes, arrivals).makespanMs - START_MS),
      movesMean: result.ended.reduce((sum, { migrations }) => sum + migrations, 0) / result.ended.length,
      ...costMetrics(result),
    },
  };
}

function fail(name: string): never {
  throw new Error(`unknown workload ${name}`);
}
