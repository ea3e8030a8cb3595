// Tests the scheduler on simulated nodes with different hardware. Work must settle in proportion to CPU count
// and speed, and must not migrate for a small gain.
import { Simulator } from './simulator';
import { nodes } from './virtual-cluster';

const ENDLESS = { workSeconds: Infinity };

test('gives a node with four CPUs four times as many processes as a node with one CPU', () => {
  const sim = new Simulator(nodes(2, (id) => ({ cpus: id === 1 ? 1 : 4 })));
  sim.addTasks(1, 10, ENDLESS);
  sim.runUntil(60_000);
  expect(sim.counts()).toEqual([2, 8]);
});

test('gives a node that is twice as fast twice as many processes', () => {
  const sim = new Simulator(nodes(2, (id) => ({ speed: id })));
  sim.addTasks(1, 9, ENDLESS);
  sim.runUntil(60_000);
  expect(sim.counts()).toEqual([3, 6]);
  const settled = sim.migrations.length;
  sim.runUntil(300_000);
  expect(sim.migrations).toHaveLength(settled);
});

test('migrates a process from a fast node to a slow node only when the process gains enough', () => {
  const sim = new Simulator(nodes(2, (id) => ({ speed: id === 1 ? 4 : 1 })));
  sim.addTasks(1, 5, ENDLESS);
  sim.runUntil(120_000);
  // The stretch (wall time per second of work) is 5/4 on the fast node. A process alone on the slow node
  // would have a stretch of 1, but that improvement is below the required factor of 1.3.
  expect(sim.counts()).toEqual([5, 0]);
  sim.addTasks(1, 1, ENDLESS);
  sim.runUntil(240_000);
  expect(sim.counts()).toEqual([5, 1]);
});

test('migrates a lone process to a node twice as fast, but not to a node 1.2 times as fast', () => {
  const speedUp = (speed: number): number[] => {
    const sim = new Simulator(nodes(2, (id) => ({ speed: id === 1 ? 1 : speed })));
    sim.addTasks(1, 1, ENDLESS);
    sim.runUntil(120_000);
    return sim.counts();
  };
  expect(speedUp(2)).toEqual([0, 1]);
  expect(speedUp(1.2)).toEqual([1, 0]);
});

test('does not migrate between equal nodes while every process has its own CPU', () => {
  const sim = new Simulator(nodes(2, () => ({ cpus: 8 })));
  sim.addTasks(1, 8, ENDLESS);
  sim.runUntil(120_000);
  expect(sim.counts()).toEqual([8, 0]);
  sim.addTasks(1, 1, ENDLESS);
  sim.runUntil(240_000);
  expect(sim.counts()).toEqual([8, 1]);
});

test('does not migrate a process to a node with too little memory', () => {
  const gib = 2 ** 30;
  const sim = new Simulator(nodes(3, (id) => ({ memoryBytes: id === 2 ? gib : 64 * gib })));
  sim.addTasks(1, 6, { workSeconds: Infinity, rssBytes: 2 * gib });
  sim.runUntil(60_000);
  expect(sim.counts()).toEqual([3, 0, 3]);
});
