// The parameter sweeps of the scheduler benchmark, all on 100 simulated nodes:
// - `herd` varies the gossip interval, and so the age of other nodes' load reports.
// - `sampling` varies how often a node measures its own load.
// - `freeze` varies the downtime of a migration.
// - `rules` disables one scheduler rule at a time.
import { hbd } from '../../test/sim/workloads/catalog';
import { nodeShapes } from '../../test/sim/workloads/workload';
import type { Cell } from './cell';
import { DOWNTIME_MS } from './slowdown';
import { runSteadyWorkload, type SteadyRunOptions } from './slowdown-run';

export const NODES = 100;
export const GOSSIP_INTERVALS_MS = [100, 200, 500, 1_000, 2_000, 5_000] as const;
export const SAMPLE_INTERVALS_MS = [100, 200, 500, 1_000] as const;
export const DOWNTIMES_MS = [60, 500, 2_000, 10_000] as const;
/** The offered load: the fraction of the cluster's CPU capacity that the arriving processes need. */
export const SWEEP_RHO = 0.8;

/** The PolicyConfig switches that the `rules` sweep disables, one at a time. */
export const RULES = ['strictHysteresis', 'reserve', 'backoff', 'pull'] as const;

/**
 * The scheduler uses load reports up to this many gossip intervals old. The default configuration has the
 * same ratio: 2 s for an interval of 200 ms.
 */
const FRESH_PERIODS = 10;

/**
 * Returns the cells (simulation runs) of all four sweeps. Each setting runs twice: with the scheduler placing
 * each new process (`placed`), and with every process starting on its home node.
 */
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
