// Runs the competitors of a comparison in interleaved rounds, and turns their samples into result rows.
import { repeatUntil } from '../measures/migrations';
import { spreadOf } from '../report/format';
import { ratios, type Row } from '../report/rows';

/**
 * Runs every step once per round, in order, so that a change of the machine's load affects all steps alike.
 * Starts no round after `budgetMs`, but always runs one. Returns the samples of each step.
 */
export async function interleave<Name extends string, Sample>(
  budgetMs: number,
  steps: Readonly<Record<Name, () => Promise<Sample>>>,
): Promise<Record<Name, Sample[]>> {
  const samples = {} as Record<Name, Sample[]>;
  await repeatUntil(performance.now() + budgetMs, async () => {
    for (const name of Object.keys(steps) as Name[]) (samples[name] ??= []).push(await steps[name]());
  });
  return samples;
}

/** Returns a row with krg's samples beside those of the baselines. */
export function valueRow(
  what: string,
  unit: string,
  samples: readonly number[],
  baselines: Readonly<Record<string, readonly number[]>> = {},
): Row {
  const peers = Object.entries(baselines).map(([name, values]) => ({ name, value: spreadOf(values) }));
  return { what, unit, value: spreadOf(samples), peers };
}

/** Adds an upper limit to a row as its target. */
export function atMost(limit: number, row: Row): Row {
  return { ...row, target: { kind: 'at most', value: limit } };
}

/** Returns a row with the round-by-round ratios of two series. */
export function ratioRow(what: string, samples: readonly number[], baseline: readonly number[]): Row {
  return valueRow(what, '', ratios(samples, baseline));
}
