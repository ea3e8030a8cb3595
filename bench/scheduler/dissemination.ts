// Figure spread: rounds in which one change becomes known to all, with the product's board and 5 % of the
// messages lost.
import { roundsToDisseminate } from '../../test/sim/theory/dissemination';
import { mulberry32 } from '../../test/helpers/random';
import type { Cell } from './cell';

const RUNS_PER_SEED = 2; // twenty seeds make the forty runs of the target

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
