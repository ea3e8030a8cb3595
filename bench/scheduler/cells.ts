// All cells of all figures, in the order in which they are run: all that is cheap first, and one seed of what
// is not before many of what is.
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

/** The sweeps and the tour are beside the table: fewer seeds do. */
const SECONDARY_SEEDS = 10;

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

// What all its seeds up to this one cost; the first is nearly for nothing.
function cumulativeCost({ seed, costSeconds }: Cell): number {
  return costSeconds * (seed === 1 ? 0.05 : seed);
}

/** The figures there are, by name. */
export function experimentNames(cells: readonly Cell[]): string[] {
  return [...new Set(cells.map(({ figure }) => figure))];
}
