// The `slowdown` experiment of the scheduler benchmark. Measures mean slowdown (elapsed time divided by CPU
// time) relative to an ideal scheduler, by policy, utilization (rho) and cluster size. This module defines
// the cells (simulation runs); targets.ts has the values that the results must reach.
import { HBD } from '../../test/sim/workloads/lifetimes';
import { hbd } from '../../test/sim/workloads/catalog';
import { nodeShapes } from '../../test/sim/workloads/workload';
import type { Cell } from './cell';
import { runSteadyWorkload } from './slowdown-run';

export const RHOS = [0.5, 0.7, 0.9] as const;

/**
 * The policies under comparison. `placed` is the `balance` policy with both initial placement and migration,
 * which is what an administrator gets. Here, `balance` means migration only: every process starts on its home
 * node.
 */
export const POLICIES = ['none', 'mosix', 'balance', 'placed'] as const;
export type BenchPolicy = (typeof POLICIES)[number];

/**
 * The simulated downtime of a migration. The goals in targets.ts were derived with this value; real
 * migrations take about a tenth as long.
 */
export const DOWNTIME_MS = 500;

/** Twenty mean process lifetimes, to reach a steady state. Clusters above 1,000 nodes get 60 s instead. */
const WARM_UP_SECONDS = Math.ceil(20 * HBD.mean);

/**
 * Returns the length of the measurement window after the warm-up. Large clusters need less time: 10,000 nodes
 * start as many processes in a minute as three nodes do in two days.
 */
export function countedSeconds(nodes: number): number {
  return nodes <= 3 ? 7_200 : nodes <= 100 ? 600 : nodes <= 1_000 ? 120 : 60;
}

/**
 * Returns how long the run continues after the measurement window, so that the measured processes can finish.
 * New processes still arrive during the first half of that time. The policy table reports the processes that
 * did not finish as "missing".
 */
function tailSeconds(nodes: number): number {
  return nodes <= 100 ? 600 : nodes <= 1_000 ? 200 : 60;
}

/** Returns the setting name for a policy and a utilization, such as `placed-0.7`. */
export function settingOf(policy: BenchPolicy, rho: number): string {
  return `${policy}-${rho}`;
}

/** Returns the cells of the `slowdown` experiment for every cluster size, utilization, policy and seed. */
export function slowdownCells(sizes: readonly number[], seeds: readonly number[]): Cell[] {
  return sizes.flatMap((nodes) =>
    RHOS.flatMap((rho) =>
      POLICIES.flatMap((policy) => seeds.map((seed) => slowdownCell(nodes, rho, policy, seed))),
    ),
  );
}

function slowdownCell(nodes: number, rho: number, policy: BenchPolicy, seed: number): Cell {
  const warmUpSeconds = nodes > 1_000 ? 60 : WARM_UP_SECONDS;
  const countSeconds = warmUpSeconds + countedSeconds(nodes);
  const tail = tailSeconds(nodes);
  return {
    figure: 'slowdown',
    setting: settingOf(policy, rho),
    nodes,
    seed,
    costSeconds: nodes * (countSeconds + tail) * 2e-4,
    run: () =>
      runSteadyWorkload({
        nodes: nodeShapes(nodes),
        seed,
        workload: hbd({ rho, seconds: countSeconds + tail / 2 }),
        policy: policy === 'placed' ? 'balance' : policy,
        placed: policy === 'placed',
        warmUpSeconds,
        countSeconds,
        seconds: countSeconds + tail,
        migration: { freezeMs: DOWNTIME_MS },
      }),
  };
}
