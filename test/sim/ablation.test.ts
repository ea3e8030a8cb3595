// What each part of the default policy is worth: the cluster with it, and the same cluster without it. The
// names are those of the switches.
import type { PolicyConfig } from '../../scheduler/config/config';
import { Simulator } from './simulator';
import { nodes } from './virtual-cluster';

const ENDLESS = { workSeconds: Infinity };

test('strictHysteresis: five processes on two nodes come to rest; without it the odd one never does', () => {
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

test('reserve: of twelve crowded nodes that see one idle node no move is declined; without it they come all at once', () => {
  const declined = (policy: Partial<PolicyConfig>): number => {
    const sim = new Simulator(nodes(13), { seed: 3, policy: { pull: false, ...policy } });
    for (let node = 2; node <= 13; node += 1) sim.addTasks(node, 3, ENDLESS);
    sim.runUntil(30_000);
    return sim.declined;
  };
  expect(declined({})).toBe(0);
  expect(declined({ reserve: false })).toBeGreaterThan(0);
});

test('backoff: a load that jumps to and fro moves a process 1 + log2(life / 16 C) times at most; without it after every jump', () => {
  const maxMigrations = (policy: Partial<PolicyConfig>): number => {
    const sim = new Simulator(nodes(2), { policy });
    sim.addTasks(1, 1, ENDLESS);
    // Six seconds of eight daemons here, then six there.
    sim.runUntil(240_000, () => {
      for (const node of sim.nodes.values())
        node.backgroundRunnable = Math.floor(sim.nowMs / 6_000) % 2 === node.id % 2 ? 8 : 0;
    });
    return Math.max(...sim.tasks().map(({ migrations }) => migrations));
  };
  const bound = 1 + Math.log2(240 / (16 * 0.3));
  expect(maxMigrations({})).toBeLessThanOrEqual(bound);
  expect(maxMigrations({ backoff: false })).toBeGreaterThan(2 * bound);
});

test('pull: an idle node of which nobody hears takes its share; without it it stays idle', () => {
  const counts = (policy: Partial<PolicyConfig>): number[] => {
    const sim = new Simulator(nodes(2), { policy });
    sim.silenceGossip(2);
    sim.addTasks(1, 6, ENDLESS);
    sim.runUntil(30_000);
    return sim.counts();
  };
  expect(counts({})).toEqual([5, 1]); // idle no longer, it asks no more
  expect(counts({ pull: false })).toEqual([6, 0]);
});
