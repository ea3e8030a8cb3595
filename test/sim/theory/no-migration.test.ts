// The harness's own check: without migration each node is a processor-sharing queue, whose mean slowdown is
// 1/(1-rho) whatever the lifetimes (M/G/1-PS).
import { poisson } from '../workloads/arrivals';
import { exponential, pareto, type Lifetimes } from '../workloads/lifetimes';
import { simulate } from '../engine/simulate';

const NODES = 60;

function meanSlowdown(rho: number, lifetimes: Lifetimes, seconds: number, seed: number): number {
  // News is of no use to who does not move anything, and would only take time here.
  const { ended, unfinished } = simulate({
    nodes: NODES,
    seed,
    seconds: 3 * seconds,
    untilDone: true,
    policy: 'none',
    membership: false,
    gossipEveryMs: 600_000,
    sampleEveryMs: 600_000,
    warmUpSeconds: seconds / 6,
    workload: (cluster, rng) => poisson(cluster, rng, { rho, seconds, lifetimes }),
  });
  expect(unfinished).toBe(0);
  return ended.reduce((sum, { slowdown }) => sum + slowdown, 0) / ended.length;
}

test.each([
  ['exponential', 0.5, exponential(1), 600],
  ['exponential', 0.7, exponential(1), 900],
  ['1/T up to 30 s', 0.5, pareto(1, 1, 30), 1_800],
  ['1/T up to 30 s', 0.7, pareto(1, 1, 30), 2_400],
] as const)('%s lifetimes at rho %f: 1/(1-rho), to a twentieth', (_name, rho, lifetimes, seconds) => {
  const mean = (meanSlowdown(rho, lifetimes, seconds, 1) + meanSlowdown(rho, lifetimes, seconds, 2)) / 2;
  expect(Math.abs(mean * (1 - rho) - 1)).toBeLessThan(0.05);
});
