// Checks the ideal scheduler (oracle.ts) against hand calculations, queueing theory and a stepwise
// simulation.
import { mulberry32 } from '../../helpers/random';
import { poisson } from './arrivals';
import { exponential, HBD } from './lifetimes';
import { lowerBoundMs, oracle } from './oracle';
import { nodeShapes, DEFAULT_PROCESS, totalSpeed, type Arrival, type NodeShape } from './workload';

const job = (atMs: number, cpuSeconds: number): Arrival => ({
  ...DEFAULT_PROCESS,
  atMs,
  node: 1,
  cpuSeconds,
});

const mean = (values: readonly number[]): number =>
  values.reduce((sum, value) => sum + value, 0) / values.length;

// Simulates the oracle's processor-sharing server in steps of 1 ms. Returns each job's completion time.
function simulateStepwise(nodes: readonly NodeShape[], arrivals: readonly Arrival[]): number[] {
  const remaining = arrivals.map(({ cpuSeconds }) => cpuSeconds);
  const ends = arrivals.map(() => NaN);
  for (let ms = 0; ends.some(Number.isNaN); ms++) {
    const present = arrivals
      .map((_, index) => index)
      .filter((index) => arrivals[index]!.atMs <= ms && remaining[index]! > 0);
    const rate = Math.min(Math.max(...nodes.map(({ speed }) => speed)), totalSpeed(nodes) / present.length);
    for (const index of present) {
      remaining[index]! -= rate / 1000;
      if (remaining[index]! <= 0) ends[index] = ms + 1;
    }
  }
  return ends;
}

test('runs two jobs on two equal nodes at full speed, and shares the two nodes among three jobs', () => {
  expect(oracle(nodeShapes(2), [job(0, 10), job(0, 10)]).makespanMs).toBeCloseTo(10_000, 6);
  expect(oracle(nodeShapes(2), [job(0, 10), job(0, 10), job(0, 10)]).makespanMs).toBeCloseTo(15_000, 6);
  expect(
    oracle(
      nodeShapes(2, (id) => ({ speed: id })),
      [job(0, 10)],
    ).makespanMs,
  ).toBeCloseTo(5_000, 6);
});

test('agrees with a simulation in steps of one millisecond', () => {
  const nodes = nodeShapes(3, (id) => ({ speed: id === 1 ? 2 : 1 }));
  const arrivals = [...poisson(nodes, mulberry32(7), { rho: 1.2, seconds: 15, lifetimes: exponential(2) })];
  const ends = simulateStepwise(nodes, arrivals);
  const { completions } = oracle(nodes, arrivals);
  expect(completions).toHaveLength(arrivals.length);
  for (const { index, atMs } of completions) expect(Math.abs(atMs - ends[index]!)).toBeLessThan(15);
});

test.each([
  ['1/T', HBD],
  ['exponential', exponential(2)],
])('has the M/G/1-PS mean slowdown of 1/(1-rho) on one node, with %s lifetimes', (_name, lifetimes) => {
  for (const rho of [0.5, 0.7]) {
    const means = [1, 2, 3, 4].map((seed) =>
      mean(
        oracle(
          nodeShapes(1),
          poisson(nodeShapes(1), mulberry32(seed), { rho, seconds: 200_000, lifetimes }),
        ).completions.map(({ slowdown }) => slowdown),
      ),
    );
    expect(Math.abs(mean(means) * (1 - rho) - 1)).toBeLessThan(0.06);
  }
});

test('bounds the makespan by the total work and by the longest job, also when arrivals are staggered', () => {
  expect(
    lowerBoundMs(
      nodeShapes(2),
      Array.from({ length: 6 }, () => job(0, 10)),
    ),
  ).toBe(30_000);
  expect(lowerBoundMs(nodeShapes(2), [job(0, 100), job(0, 1)])).toBe(100_000);
  expect(lowerBoundMs(nodeShapes(2), [job(0, 1), job(50_000, 10)])).toBe(60_000);
  const nodes = nodeShapes(5);
  for (let seed = 1; seed <= 20; seed++) {
    const arrivals = [...poisson(nodes, mulberry32(seed), { rho: 1.5, seconds: 100, lifetimes: HBD })];
    expect(oracle(nodes, arrivals).makespanMs).toBeGreaterThanOrEqual(lowerBoundMs(nodes, arrivals) - 1e-6);
  }
});
