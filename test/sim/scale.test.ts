// Checks that the scheduler, with gossip messages of constant size, balances a simulated cluster of 200 nodes
// in well under a minute.
import { mulberry32 } from '../helpers/random';
import { Simulator } from './simulator';
import { nodes, imbalance } from './virtual-cluster';

test('balances 2,000 randomly placed processes over 200 nodes within 40 s, with few migrations each', () => {
  const sim = new Simulator(nodes(200), { seed: 11, gossipIntervalMs: 1_000 });
  const rng = mulberry32(3);
  for (let added = 0; added < 2_000; added += 1)
    sim.addTask(1 + Math.floor(rng() * 200), { workSeconds: Infinity });
  expect(imbalance(sim)).toBeGreaterThan(12);
  sim.runUntil(40_000);
  expect(imbalance(sim)).toBeLessThanOrEqual(2);
  expect(sim.migrations.length).toBeLessThan(2_000);
  expect(Math.max(...sim.tasks().map(({ migrations }) => migrations))).toBeLessThanOrEqual(4);
});
