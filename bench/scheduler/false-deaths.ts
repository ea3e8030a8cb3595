// The `peace` experiment of the scheduler benchmark, which measures false positives of the failure detector.
// The simulated cluster runs for a long time with message loss and stalls but without crashes, so every node
// that is declared dead is a false positive. There is no workload, so only the failure detector is exercised.
import type { Fault } from '../../test/sim/engine/api';
import { simulate } from '../../test/sim/engine/simulate';
import { mulberry32 } from '../../test/helpers/random';
import type { Cell } from './cell';
import { FAULT_PROFILES, stallFaults } from './detection';
import { costMetrics } from './slowdown-run';

/**
 * Returns the simulated duration of a run. Smaller clusters run longer, so that every size accumulates many
 * node-hours at an acceptable cost.
 */
export function falseDeathRunSeconds(nodes: number): number {
  return nodes <= 3 ? 36_000 : nodes <= 100 ? 1_800 : nodes <= 1_000 ? 300 : 60;
}

/**
 * Returns the cells (simulation runs) of the `peace` experiment. Clusters of more than 1,000 nodes use only
 * the fault profiles with 1% loss.
 */
export function falseDeathCells(sizes: readonly number[], seeds: readonly number[]): Cell[] {
  return sizes.flatMap((nodes) =>
    FAULT_PROFILES.filter(({ name }) => nodes <= 1_000 || name.startsWith('loss-1')).flatMap(
      ({ name, loss, stalledShare, stallMs }) =>
        seeds.map((seed): Cell => ({
          figure: 'peace',
          setting: name,
          nodes,
          seed,
          costSeconds: nodes * falseDeathRunSeconds(nodes) * 2e-4,
          run: async () => {
            const seconds = falseDeathRunSeconds(nodes);
            const faults: Fault[] = stallFaults(
              nodes,
              seconds,
              stalledShare,
              stallMs,
              mulberry32(seed * 104_729 + nodes),
            );
            return {
              figures: costMetrics(
                await simulate({ nodes, seed, seconds, network: { loss }, policy: 'none', faults }),
              ),
            };
          },
        })),
    ),
  );
}
