// The `detection` experiment of the scheduler benchmark, which simulates the SWIM failure detector. Measures
// how soon a crashed machine or a crashed agent is detected, how often a live node is declared dead, and how
// fast all nodes learn of a failure.
import type { Fault, Result } from '../../test/sim/engine/api';
import { simulate } from '../../test/sim/engine/simulate';
import { mulberry32 } from '../../test/helpers/random';
import type { Cell, Measurements } from './cell';
import { costMetrics } from './slowdown-run';

/**
 * Background faults during a run. `loss` is the fraction of messages lost. In every 30 s, the fraction
 * `stalledShare` of the nodes stalls once, for up to `stallMs`.
 */
export interface FaultProfile {
  readonly name: string;
  readonly loss: number;
  readonly stalledShare: number;
  readonly stallMs: number;
}

export const FAULT_PROFILES: readonly FaultProfile[] = [
  { name: 'loss-0', loss: 0, stalledShare: 0, stallMs: 0 },
  { name: 'loss-1', loss: 0.01, stalledShare: 0, stallMs: 0 },
  { name: 'loss-5', loss: 0.05, stalledShare: 0, stallMs: 0 },
  { name: 'loss-0-stall-2', loss: 0, stalledShare: 0.1, stallMs: 2_000 },
  { name: 'loss-1-stall-2', loss: 0.01, stalledShare: 0.1, stallMs: 2_000 },
  { name: 'loss-5-stall-2', loss: 0.05, stalledShare: 0.1, stallMs: 2_000 },
  { name: 'loss-1-stall-5', loss: 0.01, stalledShare: 0.1, stallMs: 5_000 },
];

const SETTLE_MS = 5_000;
const STALL_INTERVAL_MS = 30_000;
const DETECTION_WAIT_MS = 25_000; // longer than all nodes need to learn of a failure, at any size

interface CrashPlan {
  /**
   * The number of consecutive crashes. Crashes are `everyMs` apart, and a crashed node returns after
   * `backAfterMs`, if set.
   */
  readonly crashes: number;
  readonly everyMs: number;
  readonly backAfterMs?: number;
  readonly seconds: number;
}

// A small cluster can spare only one node at a time, so each node returns before the next crash. A large
// cluster can lose many nodes for good.
function crashPlanFor(nodes: number): CrashPlan {
  if (nodes <= 3)
    return { crashes: 20, everyMs: 40_000, backAfterMs: 25_000, seconds: (SETTLE_MS + 20 * 40_000) / 1000 };
  if (nodes <= 100)
    return { crashes: 10, everyMs: 4_000, seconds: (SETTLE_MS + 10 * 4_000 + DETECTION_WAIT_MS) / 1000 };
  return { crashes: 10, everyMs: 1_500, seconds: (SETTLE_MS + 10 * 1_500 + DETECTION_WAIT_MS) / 1000 };
}

/**
 * Returns the cells (simulation runs) of the `detection` experiment. Clusters of more than 1,000 nodes use
 * only some of the fault profiles.
 */
export function detectionCells(sizes: readonly number[], seeds: readonly number[]): Cell[] {
  const cell = (setting: string, nodes: number, seed: number, run: Cell['run']): Cell => ({
    figure: 'detection',
    setting,
    nodes,
    seed,
    costSeconds: nodes * crashPlanFor(nodes).seconds * 2e-4,
    run,
  });
  return sizes.flatMap((nodes) =>
    seeds.flatMap((seed) => [
      ...FAULT_PROFILES.filter(
        ({ name }) => nodes <= 1_000 || name === 'loss-1' || name === 'loss-1-stall-2',
      ).map((profile) => cell(profile.name, nodes, seed, () => runCrashes(nodes, seed, profile, 'crash'))),
      cell('agent-loss-1', nodes, seed, () =>
        runCrashes(nodes, seed, FAULT_PROFILES[1] ?? fail(), 'agent-crash'),
      ),
    ]),
  );
}

async function runCrashes(
  nodes: number,
  seed: number,
  { loss, stalledShare, stallMs }: FaultProfile,
  kind: 'crash' | 'agent-crash',
): Promise<Measurements> {
  const plan = crashPlanFor(nodes);
  const rng = mulberry32(seed * 7919 + nodes);
  const result = await simulate({
    nodes,
    seed,
    seconds: plan.seconds,
    network: { loss },
    policy: 'none',
    faults: [
      ...crashes(nodes, plan, kind, rng),
      ...stallFaults(nodes, plan.seconds, stalledShare, stallMs, rng),
    ].sort((left, right) => left.atMs - right.atMs),
  });
  return { figures: costMetrics(result), samples: detectionSamples(result) };
}

function detectionSamples({ detections }: Result): Record<string, readonly number[]> {
  return {
    suspect: detections.map(({ suspectMs }) => suspectMs),
    dead: detections.map(({ deadMs }) => deadMs),
    allKnow: detections.map(({ knownToAllMs }) => knownToAllMs),
    spread: detections.map(({ deadMs, knownToAllMs }) => knownToAllMs - deadMs),
  };
}

function crashes(
  nodes: number,
  { crashes: count, everyMs, backAfterMs }: CrashPlan,
  kind: 'crash' | 'agent-crash',
  rng: () => number,
): Fault[] {
  const crashOrder = shuffledNodeIds(nodes, rng);
  return Array.from({ length: Math.min(count, nodes <= 3 ? count : nodes - 1) }, (_, index) => ({
    atMs: Math.round(SETTLE_MS + index * everyMs + rng() * 1_000),
    kind,
    node: crashOrder[index % crashOrder.length] ?? 1,
    ...(backAfterMs === undefined ? {} : { backAfterMs }),
  }));
}

/**
 * Returns stall faults, sorted by time. In every 30 s interval, the fraction `share` of the nodes stalls
 * once, for between 100 ms and `stallMs`. The nodes are chosen at random for each interval.
 */
export function stallFaults(
  nodes: number,
  seconds: number,
  share: number,
  stallMs: number,
  rng: () => number,
): Fault[] {
  const faults: Fault[] = [];
  for (let fromMs = 0; share > 0 && fromMs < 1000 * seconds; fromMs += STALL_INTERVAL_MS) {
    const count = Math.floor(share * nodes + rng());
    for (const node of shuffledNodeIds(nodes, rng).slice(0, count)) {
      faults.push({
        atMs: Math.round(fromMs + rng() * STALL_INTERVAL_MS),
        kind: 'stall',
        node,
        forMs: Math.round(100 + rng() * (stallMs - 100)),
      });
    }
  }
  return faults.sort((left, right) => left.atMs - right.atMs);
}

function shuffledNodeIds(nodes: number, rng: () => number): number[] {
  const ids = Array.from({ length: nodes }, (_, index) => index + 1);
  for (let index = ids.length - 1; index > 0; index--) {
    const other = Math.floor(rng() * (index + 1));
    [ids[index], ids[other]] = [ids[other] ?? 1, ids[index] ?? 1];
  }
  return ids;
}

function fail(): never {
  throw new Error('the grid is empty');
}
