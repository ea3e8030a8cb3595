// Convergence tests of the scheduler in a simulated cluster: work that starts on one node must spread quickly
// and evenly over all nodes, and then stop migrating.
import { mulberry32 } from '../helpers/random';
import { Simulator } from './simulator';
import { nodes, imbalance } from './virtual-cluster';

const ENDLESS = { workSeconds: Infinity };
const TEN_MINUTES_MS = 600_000;

test('balances six processes over two nodes: first migration within 3 s, third within 8 s, and no more', () => {
  const sim = new Simulator(nodes(2));
  sim.addTasks(1, 6, ENDLESS);
  sim.runUntil(TEN_MINUTES_MS);
  expect(sim.counts()).toEqual([3, 3]);
  expect(sim.migrations).toHaveLength(3);
  expect(sim.migrations[0]?.atMs).toBeLessThanOrEqual(3_000);
  expect(sim.migrations[2]?.atMs).toBeLessThanOrEqual(8_000);
});

test("splits six processes evenly in three migrations, whatever the phases of the nodes' timers", () => {
  for (let seed = 1; seed <= 25; seed += 1) {
    const sim = new Simulator(nodes(2), { seed });
    sim.addTasks(1, 6, ENDLESS);
    sim.runUntil(60_000);
    expect({ seed, counts: sim.counts(), moves: sim.migrations.length }).toEqual({
      seed,
      counts: [3, 3],
      moves: 3,
    });
    expect(sim.migrations[0]?.atMs).toBeLessThanOrEqual(3_000);
    expect(sim.migrations[2]?.atMs).toBeLessThanOrEqual(8_000);
  }
});

test('does not overshoot when each migration takes 3 s', () => {
  const sim = new Simulator(nodes(2), { migrationMs: 3_000 });
  sim.addTasks(1, 6, ENDLESS);
  sim.runUntil(TEN_MINUTES_MS);
  expect({ counts: sim.counts(), migrations: sim.migrations.length }).toEqual({
    counts: [3, 3],
    migrations: 3,
  });
});

test('spreads four processes over three nodes in two migrations, and leaves the remaining pair alone', () => {
  const sim = new Simulator(nodes(3));
  sim.addTasks(1, 4, ENDLESS);
  sim.runUntil(TEN_MINUTES_MS);
  expect(sim.counts()).toEqual([2, 1, 1]);
  expect(sim.migrations).toHaveLength(2);
});

test('balances sixty processes over ten nodes within 40 s, migrating each at most once in ten minutes', () => {
  const sim = new Simulator(nodes(10));
  sim.addTasks(1, 60, ENDLESS);
  sim.runUntil(40_000);
  expect(sim.counts()).toEqual(Array(10).fill(6));
  sim.runUntil(TEN_MINUTES_MS);
  expect(sim.migrations).toHaveLength(54);
});

test('does not migrate in a balanced cluster when daemons wake up intermittently', () => {
  const sim = new Simulator(nodes(4), { seed: 5 });
  sim.addTasks(1, 12, ENDLESS);
  sim.runUntil(60_000);
  const settled = sim.migrations.length;
  const rng = mulberry32(99);
  sim.runUntil(TEN_MINUTES_MS, () => {
    for (const node of sim.nodes.values()) node.backgroundRunnable = rng() < 0.2 ? 1 : 0;
  });
  expect(sim.counts()).toEqual([3, 3, 3, 3]);
  expect(sim.migrations).toHaveLength(settled);
});

test.each([1, 2, 3, 4, 5, 6, 7, 8])(
  'reaches a stable balance from a random start on a random number of equal nodes (seed %i)',
  (seed) => {
    const rng = mulberry32(seed);
    const count = 2 + Math.floor(rng() * 9);
    const sim = new Simulator(nodes(count), { seed });
    const hotNodes = 1 + Math.floor(rng() * count);
    for (let added = Math.floor(rng() * 40); added >= 0; added -= 1) {
      sim.addTask(1 + Math.floor(rng() * hotNodes), ENDLESS);
    }
    sim.runUntil(120_000);
    expect(imbalance(sim)).toBeLessThanOrEqual(1);
    const settled = sim.migrations.length;
    sim.runUntil(240_000);
    expect(sim.migrations).toHaveLength(settled);
  },
);

test('states the loads of source and target in the reason for a migration', () => {
  const sim = new Simulator(nodes(2));
  sim.addTasks(1, 6, ENDLESS);
  sim.runUntil(20_000);
  expect(sim.migrations.map(({ reason }) => reason)[2]).toBe(
    'n1 has 4.0 runnable per CPU (5.0 in the last second), n2 would have 3.0: migrating 65604 (awk), which would save 321 ms for a cost of 300 ms',
  );
});
