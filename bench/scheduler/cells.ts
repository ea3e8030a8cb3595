// Lists the cells (simulation runs) of all experiments of the scheduler benchmark, in execution order. Cheap
// cells run first, but the first seed of an expensive cell runs before the many later seeds of cheap cells.
import { awkCells } from './awk';
import type { Cell } from './cell';
import { detectionCells } from './detection';
import { falseDeathCells } from './false-deaths';
import { slowdownCells } from './slowdown';
import { speedCells } from './speed';
import { disseminationCells } from './dissemination';
import { sweepCells } from './sweeps';
import { comparisonCells } from './workload-comparison';

export const SIZES = [3, 100, 1_000, 10_000] as const;
export const SEEDS = 20;

/**
 * The parameter sweeps and the workload comparison are not part of the table of targets, so fewer seeds are
 * enough.
 */
const SECONDARY_SEEDS = 10;

/** Returns every cell of the benchmark, in execution order. */
export function allCells(): Cell[] {
  const seeds = Array.from({ length: SEEDS }, (_, index) => index + 1);
  const cells = [
    ...disseminationCells(SIZES, seeds),
    ...slowdownCells(SIZES, seeds),
    ...awkCells(SIZES, seeds),
    ...detectionCells(SIZES, seeds),
    ...falseDeathCells(SIZES, seeds),
    ...speedCells([10_000], seeds),
    ...sweepCells(seeds.slice(0, SECONDARY_SEEDS)),
    ...comparisonCells(seeds.slice(0, SECONDARY_SEEDS)),
  ];
  return cells.sort((left, right) => cumulativeCost(left) - cumulativeCost(right));
}

// The sort key: the cost of all seeds of a setting up to this cell's seed. The first seed is heavily
// discounted, so that every setting gets one result early.
function cumulativeCost({ seed, costSeconds }: Cell): number {
  return costSeconds * (seed === 1 ? 0.05 : seed);
}

/** Returns the distinct experiment names of the cells. */
export function experimentNames(cells: readonly Cell[]): string[] {
  return [...new Set(cells.map(({ figure }) => figure))];
}
