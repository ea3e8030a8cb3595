// Figure peace: nobody is lost for a long time, over loss and stalls; every death is a false one. Nothing
// runs, so that only the detector is driven.
import type { Fault } from '../../test/sim/engine/api';
import { simulate } from '../../test/sim/engine/simulate';
import { mulberry32 } from '../../test/helpers/random';
import type { Cell } from './cell';
import { FAULT_PROFILES, stallFaults } from './detection';
import { costMetrics } from './slowdown-run';

/** Virtual seconds of a run, by size: so that all have some node-hours at a bearable price. */
export function falseDeathRunSeconds(nodes: number): number {
  return nodes <= 3 ? 36_000 : nodes <= 100 ? 1_800 : nodes <= 1_000 ? 300 : 60;
}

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
          run: () => {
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
                simulate({ nodes, seed, seconds, network: { loss }, policy: 'none', faults }),
              ),
            };
          },
        })),
    ),
  );
}
