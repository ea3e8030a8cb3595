// Figures herd, sampling, freeze and rules: how the outcome depends on the freshness of news and of a node's
// own figures, on what a move costs, and on each rule by itself. 100 nodes.
import { hbd } from '../../test/sim/workloads/catalog';
import { nodeShapes } from '../../test/sim/workloads/workload';
import type { Cell } from './cell';
import { DOWNTIME_MS } from './slowdown';
import { runSteadyWorkload, type SteadyRunOptions } from './slowdown-run';

export const NODES = 100;
export const GOSSIP_INTERVALS_MS = [100, 200, 500, 1_000, 2_000, 5_000] as const;
export const SAMPLE_INTERVALS_MS = [100, 200, 500, 1_000] as const;
export const DOWNTIMES_MS = [60, 500, 2_000, 10_000] as const;
export const SWEEP_RHO = 0.8;

/** What is taken out, by the name of its switch. */
export const RULES = ['strictHysteresis', 'reserve', 'backoff', 'pull'] as const;

/** News younger than this many gossip periods is used: as the default, ten of 200 ms. */
const FRESH_PERIODS = 10;

export function sweepCells(seeds: readonly number[]): Cell[] {
  const placementModes = [true, false] as const;
  return seeds.flatMap((seed) => [
    ...placementModes.flatMap((placed) =>
      GOSSIP_INTERVALS_MS.map((gossipEveryMs) =>
        sweepCell('herd', `${policyLabel(placed)}-${gossipEveryMs}`, seed, {
          placed,
          gossipEveryMs,
          policyConfig: { maxReportAgeMs: FRESH_PERIODS * gossipEveryMs },
        }),
      ),
    ),
    sweepCell('herd', 'none', seed, { policy: 'none', placed: false }),
    ...placementModes.flatMap((placed) =>
      SAMPLE_INTERVALS_MS.map((sampleEveryMs) =>
        sweepCell('sampling', `${policyLabel(placed)}-${sampleEveryMs}`, seed, { placed, sampleEveryMs }),
      ),
    ),
    ...placementModes.flatMap((placed) =>
      DOWNTIMES_MS.map((freezeMs) =>
        sweepCell('freeze', `${policyLabel(placed)}-${freezeMs}`, seed, { placed, migration: { freezeMs } }),
      ),
    ),
    ...placementModes.flatMap((placed) =>
      RULES.map((rule) =>
        sweepCell('rules', `${policyLabel(placed)}-without-${rule}`, seed, {
          placed,
          policyConfig: { [rule]: false },
        }),
      ),
    ),
    ...placementModes.map((placed) => sweepCell('rules', `${policyLabel(placed)}-all`, seed, { placed })),
  ]);
}

function policyLabel(placed: boolean): string {
  return placed ? 'placed' : 'balance';
}

function sweepCell(
  figure: string,
  setting: string,
  seed: number,
  run: Pick<SteadyRunOptions, 'placed'> & Partial<SteadyRunOptions>,
): Cell {
  return {
    figure,
    setting,
    nodes: NODES,
    seed,
    costSeconds: 30,
    run: () =>
      runSteadyWorkload({
        nodes: nodeShapes(NODES),
        seed,
        workload: hbd({ rho: SWEEP_RHO, seconds: 450 }),
        policy: 'balance',
        warmUpSeconds: 115,
        countSeconds: 400,
        seconds: 900,
        migration: { freezeMs: DOWNTIME_MS },
        ...run,
      }),
  };
}
