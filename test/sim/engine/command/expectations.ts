// Runs a simulation scenario (test/scenarios/*.txt) and evaluates its `expect` lines against the result.
import { simulate } from '../simulate';
import type { ClusterWatch, Result } from '../api';
import type { Scenario } from './scenario-parser';

export interface Verdict {
  readonly text: string;
  readonly line: number;
  readonly ok: boolean;
  /** The observed value, as text. */
  readonly found: string;
}

/** For each whole second of the run, the number of processes on each node. */
type Snapshots = ReadonlyMap<number, readonly number[]>;
type Matcher = (
  captures: readonly string[],
  result: Result,
  snapshots: Snapshots,
) => { readonly ok: boolean; readonly found: string };

/**
 * The supported expectations, by example:
 *   expect spread <= 1 at 60 s             highest process count of a node, minus the lowest
 *   expect 0 processes on node 3 at 30 s   exact, unless <= or >= precedes the number
 *   expect node 3 suspected within 3 s     from the crash; also: declared dead, known dead to all
 *   expect makespan <= 1.1 of the bound    the bound is `Result.boundSeconds` (../api.ts)
 *   expect lost = 0                        also: migrations, failed migrations, refused migrations,
 *                                          max migrations, ended, frozen, false deaths, false suspicions
 */
const MATCHERS: readonly (readonly [RegExp, Matcher])[] = [
  [
    /^spread (<=|=|>=) (\d+) at (\d+) s$/,
    ([sign, limit, at], _result, snapshots) => compare(spreadOf(snapshotAt(snapshots, at)), sign, limit),
  ],
  [
    /^(<= |>= )?(\d+) process(?:es)? on node (\d+) at (\d+) s$/,
    ([sign, limit, node, at], _result, snapshots) =>
      compare(snapshotAt(snapshots, at)[Number(node) - 1] ?? NaN, sign?.trim() ?? '=', limit),
  ],
  [/^node (\d+) (suspected|declared dead|known dead to all) within ([\d.]+) s$/, matchDetection],
  [
    /^makespan <= ([\d.]+) of the bound$/,
    ([limit], result) =>
      result.unfinished > 0
        ? { ok: false, found: `${result.unfinished} unfinished processes` }
        : compare(result.makespanSeconds / result.boundSeconds, '<=', limit),
  ],
  [
    /^([a-z ]+) (<=|=|>=) (\d+)$/,
    ([name, sign, limit], result) => compare(countOf(name ?? '', result), sign, limit),
  ],
];

/**
 * Runs a scenario and returns a verdict for each expectation.
 *
 * @throws {Error} if an expectation cannot be parsed or names an unknown counter
 */
export async function runScenario(scenario: Scenario): Promise<{
  readonly result: Result;
  readonly verdicts: readonly Verdict[];
}> {
  const matchers = scenario.expectations.map(({ text, line }) => ({
    text,
    line,
    matcher: matcherFor(text, line),
  }));
  const snapshots = new Map<number, number[]>();
  const watch = {
    everyMs: 1000,
    observe: (view: ClusterWatch) => {
      snapshots.set(Math.round(view.nowMs / 1000), view.processes());
    },
  };
  const result = await simulate({ ...scenario.options, watch });
  return {
    result,
    verdicts: matchers.map(({ text, line, matcher }) => ({ text, line, ...matcher(result, snapshots) })),
  };
}

function matcherFor(
  text: string,
  line: number,
): (result: Result, snapshots: Snapshots) => { ok: boolean; found: string } {
  for (const [pattern, matcher] of MATCHERS) {
    const found = pattern.exec(text);
    if (found !== null) return (result, snapshots) => matcher(found.slice(1), result, snapshots);
  }
  throw new Error(`line ${line}: unknown expectation "${text}"; see the examples in expectations.ts`);
}

function matchDetection(
  [node, name, limit]: readonly string[],
  { detections }: Result,
): { ok: boolean; found: string } {
  const crash = detections.find((detection) => detection.node === Number(node));
  if (crash === undefined) return { ok: false, found: `node ${node ?? ''} never went down` };
  const afterMs =
    name === 'suspected' ? crash.suspectMs : name === 'declared dead' ? crash.deadMs : crash.knownToAllMs;
  return compare(afterMs / 1000, '<=', limit);
}

function countOf(name: string, { counters, migrations, ended }: Result): number {
  const counts: Readonly<Record<string, number>> = {
    lost: counters.lost,
    ended: counters.ended,
    migrations: counters.migrations,
    'failed migrations': counters.failedMigrations,
    frozen: counters.frozenAtEnd,
    'refused migrations': migrations.filter(({ outcome }) => outcome === 'refused').length,
    'false deaths': counters.falseDeaths,
    'false suspicions': counters.falseSuspicions,
    'max migrations': Math.max(0, ...ended.map((process) => process.migrations)),
  };
  const count = counts[name];
  if (count === undefined)
    throw new Error(`unknown counter "${name}"; the counters are ${Object.keys(counts).join(', ')}`);
  return count;
}

function compare(value: number, sign = '=', limit = ''): { ok: boolean; found: string } {
  const bound = Number(limit);
  const ok = sign === '<=' ? value <= bound : sign === '>=' ? value >= bound : value === bound;
  return { ok, found: Number.isInteger(value) ? `${value}` : value.toFixed(3) };
}

function snapshotAt(snapshots: Snapshots, at = ''): readonly number[] {
  return snapshots.get(Number(at)) ?? [];
}

function spreadOf(processes: readonly number[]): number {
  return Math.max(...processes) - Math.min(...processes);
}
