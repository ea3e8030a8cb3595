// Figure slowdown: mean slowdown over the oracle by policy, load and size. Its cells; table.ts says what
// should come out.
import { HBD } from '../../test/sim/workloads/lifetimes';
import { hbd } from '../../test/sim/workloads/catalog';
import { nodeShapes } from '../../test/sim/workloads/workload';
import type { Cell } from './cell';
import { runSteadyWorkload } from './slowdown-run';

export const RHOS = [0.5, 0.7, 0.9] as const;

/**
 * `placed`: births are placed and processes move, which is what an administrator gets. `balance`: processes
 * move, births stay where they are.
 */
export const POLICIES = ['none', 'mosix', 'balance', 'placed'] as const;
export type BenchPolicy = (typeof POLICIES)[number];

/**
 * A process stands still for half a second in a move, as in the derivation of the targets; krg's own moves
 * take a tenth of that.
 */
export const DOWNTIME_MS = 500;

/** Twenty mean lives: until then the cluster still fills up. */
const WARM_UP_SECONDS = Math.ceil(20 * HBD.mean);

/**
 * How long births count after that, by size: ten thousand nodes have as many births in a minute as three in
 * two days.
 */
export function countedSeconds(nodes: number): number {
  return nodes <= 3 ? 7_200 : nodes <= 100 ? 600 : nodes <= 1_000 ? 120 : 60;
}

/**
 * How long the run goes on, with births, so that those that count can end: who has not by then is missing,
 * and the table of policies says how many.
 */
function tailSeconds(nodes: number): number {
  return nodes <= 100 ? 600 : nodes <= 1_000 ? 200 : 60;
}

export function settingOf(policy: BenchPolicy, rho: number): string {
  return `${policy}-${rho}`;
}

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
