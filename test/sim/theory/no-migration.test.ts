// Validates the simulator against queueing theory. Without migration, each node is a processor-sharing queue
// (M/G/1-PS). At utilization rho, the mean slowdown of such a queue is 1/(1-rho) for any distribution of
// process lifetimes.
import { poisson } from '../workloads/arrivals';
import { exponential, pareto, type Lifetimes } from '../workloads/lifetimes';
import { simulate } from '../engine/simulate';

const NODES = 60;

async function meanSlowdown(
  rho: number,
  lifetimes: Lifetimes,
  seconds: number,
  seed: number,
): Promise<number> {
  // Nothing migrates, so load reports are useless. Make gossip and sampling rare to speed up the test.
  const { ended, unfinished } = await simulate({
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
] as const)(
  'gives %s lifetimes at rho %f a mean slowdown within five percent of 1/(1-rho)',
  async (_name, rho, lifetimes, seconds) => {
    const mean =
      ((await meanSlowdown(rho, lifetimes, seconds, 1)) + (await meanSlowdown(rho, lifetimes, seconds, 2))) /
      2;
    expect(Math.abs(mean * (1 - rho) - 1)).toBeLessThan(0.05);
  },
);
