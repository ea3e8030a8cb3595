// The `spread` experiment of the scheduler benchmark. Counts the gossip rounds until one update has reached
// all nodes, using krg's real load table, with no message loss and with 5% loss.
import { roundsToDisseminate } from '../../test/sim/theory/dissemination';
import { mulberry32 } from '../../test/helpers/random';
import type { Cell } from './cell';

const RUNS_PER_SEED = 2; // with 20 seeds, this gives the 40 runs that the metric in targets.ts assumes

/**
 * Returns the cells (simulation runs) of the `spread` experiment for every cluster size, loss rate and seed.
 */
export function disseminationCells(sizes: readonly number[], seeds: readonly number[]): Cell[] {
  return sizes.flatMap((nodes) =>
    [0, 0.05].flatMap((loss) =>
      seeds.map((seed): Cell => ({
        figure: 'spread',
        setting: `loss-${100 * loss}`,
        nodes,
        seed,
        costSeconds: nodes * 1e-3,
        run: () => {
          const rounds = Array.from({ length: RUNS_PER_SEED }, (_, index) =>
            roundsToDisseminate(nodes, mulberry32(seed * RUNS_PER_SEED + index), { pushPull: true, loss }),
          );
          return { figures: {}, samples: { rounds } };
        },
      })),
    ),
  );
}
