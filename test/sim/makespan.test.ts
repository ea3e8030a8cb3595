// Checks the benefit of balancing in a simulated cluster: a batch of processes must finish almost as early as
// it would on one machine with all of the cluster's CPUs.
import { mulberry32 } from '../helpers/random';
import { Simulator } from './simulator';
import { capacity, nodes } from './virtual-cluster';
import type { NodeSpec } from './virtual-node';

interface Workload {
  readonly specs: readonly NodeSpec[];
  readonly jobs: ReadonlyArray<{ readonly node: number; readonly seconds: number }>;
}

// Builds a cluster of 2 to 10 heterogeneous nodes, with 2 to 6 processes per unit of CPU capacity. Each
// process needs 30 to 90 CPU seconds. The processes start either on random nodes or all on the first node.
function randomWorkload(seed: number): Workload {
  const rng = mulberry32(seed * 7919);
  const pick = <T>(items: readonly [T, ...T[]]): T => items[Math.floor(rng() * items.length)] ?? items[0];
  const specs = nodes(2 + Math.floor(rng() * 9), () => ({
    cpus: pick([1, 2, 3, 4]),
    speed: pick([1, 1, 1.5, 2]),
  }));
  const allOnFirstNode = rng() < 0.5;
  const count = Math.floor(capacity(specs) * (2 + rng() * 4));
  const jobs = Array.from({ length: count }, () => ({
    node: allOnFirstNode ? 1 : 1 + Math.floor(rng() * specs.length),
    seconds: 30 + rng() * 60,
  }));
  return { specs, jobs };
}

/**
 * A lower bound on the makespan: the time with all CPUs fully used, or the time of the longest process alone
 * on the fastest CPU, whichever is greater.
 */
function idealSeconds({ specs, jobs }: Workload): number {
  const total = jobs.reduce((sum, { seconds }) => sum + seconds, 0);
  const longest = Math.max(...jobs.map(({ seconds }) => seconds));
  return Math.max(total / capacity(specs), longest / Math.max(...specs.map(({ speed = 1 }) => speed)));
}

function makespanSeconds({ specs, jobs }: Workload, seed: number, balance: boolean): number {
  const sim = new Simulator(specs, { seed });
  for (const { id } of specs) sim.send(id, { kind: 'balance', on: balance });
  for (const { node, seconds } of jobs) sim.addTask(node, { workSeconds: seconds });
  return sim.runToEnd(7_200_000) / 1_000;
}

const SEEDS = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10];

test.each(SEEDS)(
  'finishes a random batch on a random cluster within 15 %% of the ideal time (seed %i)',
  (seed) => {
    const workload = randomWorkload(seed);
    expect(makespanSeconds(workload, seed, true) / idealSeconds(workload)).toBeLessThan(1.15);
  },
);

test('finishes work started on one of three nodes in a third of the time, to within ten percent', () => {
  const workload: Workload = {
    specs: nodes(3),
    jobs: Array.from({ length: 12 }, () => ({ node: 1, seconds: 60 })),
  };
  const balanced = makespanSeconds(workload, 1, true);
  expect(balanced).toBeLessThan(idealSeconds(workload) * 1.1);
  expect(makespanSeconds(workload, 1, false) / balanced).toBeGreaterThan(2.7);
});
