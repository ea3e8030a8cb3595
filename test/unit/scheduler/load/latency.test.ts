// Tests how the measured network latency enters the decisions of the `balance` policy.
import { DEFAULT_POLICY } from '../../../../scheduler/config/config';
import { networkDelayMs, withRoundTrip, type RoundTripTimes } from '../../../../scheduler/load/latency';
import type { ProgramEstimate } from '../../../../scheduler/load/program-lifetimes';
import { chooseMigration } from '../../../../scheduler/policies/balance';
import { choosePlacement } from '../../../../scheduler/policies/placement-choice';
import { anEntry, aView, busyProcesses } from '../fixtures';

const COMPILER = { cpuMs: 150, roundTrips: 500 };

/** Returns the samples of nodes 2, 3 and so on. */
const timesOf = (...samplesByNode: readonly (readonly number[])[]): RoundTripTimes =>
  samplesByNode
    .flatMap((samples, index) => samples.map((ms) => [index + 2, ms] as const))
    .reduce<RoundTripTimes>((times, [nodeId, ms]) => withRoundTrip(times, nodeId, ms), new Map());

/** Places a program from a node with three busy processes. All other nodes are idle. */
function place(estimate: ProgramEstimate | undefined, ...latenciesMs: readonly number[]): number | 'home' {
  const view = aView(
    busyProcesses(3),
    latenciesMs.map((_, index) => anEntry(index + 2)),
    { roundTripTimes: timesOf(...latenciesMs.map((ms) => [ms])) },
  );
  const choice = choosePlacement(
    view,
    { mode: 'auto', rssBytes: 0, estimate },
    [],
    0,
    DEFAULT_POLICY,
    () => 0,
  );
  return choice.kind === 'home' ? 'home' : choice.target;
}

test('uses the shortest of the last 16 samples, and the median node for a node without samples', () => {
  const times = timesOf([90, 25, 300], [6, ...Array<number>(16).fill(45)], [1]);
  expect([2, 3, 4, 5].map((nodeId) => networkDelayMs(times, nodeId, 10))).toEqual([200, 400, 0, 200]);
  expect(networkDelayMs(new Map(), 2, 10)).toBe(0);
});

test('keeps a compiler at home at 10 ms each way, but not on a local network', () => {
  expect([place(COMPILER, 20), place(COMPILER, 2)]).toEqual(['home', 2]);
});

test('prefers a near node to a distant node', () => {
  expect(place(COMPILER, 20, 2)).toBe(3);
});

test('launches a program at 10 ms if it is long, needs few round trips or is unknown', () => {
  const programs = [{ ...COMPILER, cpuMs: 60_000 }, { ...COMPILER, roundTrips: 2 }, undefined];
  expect(programs.map((estimate) => place(estimate, 20))).toEqual([2, 2, 2]);
});

test('adds the latency to the cost of a migration', () => {
  const choices = [1, 20].map((latencyMs) => {
    const view = aView(busyProcesses(3, { cpuMs: 1500 }), [anEntry(2)], {
      roundTripTimes: timesOf([latencyMs]),
    });
    return chooseMigration(view, 0, DEFAULT_POLICY, () => 0).kind;
  });
  expect(choices).toEqual(['move', 'stay']);
});
