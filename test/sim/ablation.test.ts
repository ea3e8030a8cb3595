// Ablation tests for the default scheduling policy. Each test runs the same simulated cluster with and
// without one feature, and shows the problem that the feature prevents. Each title starts with the name of
// the PolicyConfig switch.
import type { PolicyConfig } from '../../scheduler/config/config';
import { Simulator } from './simulator';
import { nodes } from './virtual-cluster';

const ENDLESS = { workSeconds: Infinity };

test('strictHysteresis: five processes on two nodes settle; without it the odd process keeps migrating', () => {
  const migrationsAfterSettling = (policy: Partial<PolicyConfig>): number => {
    const sim = new Simulator(nodes(2), { policy });
    sim.addTasks(1, 5, ENDLESS);
    sim.runUntil(60_000);
    const settled = sim.migrations.length;
    sim.runUntil(600_000);
    return sim.migrations.length - settled;
  };
  expect(migrationsAfterSettling({})).toBe(0);
  expect(migrationsAfterSettling({ strictHysteresis: false })).toBeGreaterThan(3);
});

test('reserve: no migration is declined when twelve overloaded nodes see one idle node; without it too many pick that node', () => {
  const declined = (policy: Partial<PolicyConfig>): number => {
    const sim = new Simulator(nodes(13), { seed: 3, policy: { pull: false, ...policy } });
    for (let node = 2; node <= 13; node += 1) sim.addTasks(node, 3, ENDLESS);
    sim.runUntil(30_000);
    return sim.declined;
  };
  expect(declined({})).toBe(0);
  expect(declined({ reserve: false })).toBeGreaterThan(0);
});

test('backoff: an oscillating load migrates a process at most 1 + log2(lifetime / (16 * cost)) times; without it far more often', () => {
  const maxMigrations = (policy: Partial<PolicyConfig>): number => {
    const sim = new Simulator(nodes(2), { policy });
    sim.addTasks(1, 1, ENDLESS);
    // A background load of eight runnable daemons switches between the two nodes every six seconds.
    sim.runUntil(240_000, () => {
      for (const node of sim.nodes.values())
        node.backgroundRunnable = Math.floor(sim.nowMs / 6_000) % 2 === node.id % 2 ? 8 : 0;
    });
    return Math.max(...sim.tasks().map(({ migrations }) => migrations));
  };
  // The title's formula, for a lifetime of 240 s and a migration cost of 0.3 s.
  const bound = 1 + Math.log2(240 / (16 * 0.3));
  expect(maxMigrations({})).toBeLessThanOrEqual(bound);
  expect(maxMigrations({ backoff: false })).toBeGreaterThan(2 * bound);
});

test('pull: an idle node whose gossip is lost steals work; without it the node stays idle', () => {
  const counts = (policy: Partial<PolicyConfig>): number[] => {
    const sim = new Simulator(nodes(2), { policy });
    sim.silenceGossip(2);
    sim.addTasks(1, 6, ENDLESS);
    sim.runUntil(30_000);
    return sim.counts();
  };
  expect(counts({})).toEqual([5, 1]); // node 2 stops stealing once it is busy
  expect(counts({ pull: false })).toEqual([6, 0]);
});
