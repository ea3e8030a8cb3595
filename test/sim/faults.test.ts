// Checks that load balancing in a simulated cluster copes with lost messages, unreachable nodes,
// administrative restrictions and processes that cannot migrate.
import { Simulator } from './simulator';
import { nodes, imbalance } from './virtual-cluster';

const ENDLESS = { workSeconds: Infinity };

test('balances forty processes over eight nodes although 30 percent of the gossip is lost', () => {
  for (const seed of [1, 2, 3]) {
    const sim = new Simulator(nodes(8), { seed, lossRate: 0.3 });
    sim.addTasks(1, 40, ENDLESS);
    sim.runUntil(90_000);
    expect(imbalance(sim)).toBeLessThanOrEqual(1);
    const settled = sim.migrations.length;
    sim.runUntil(300_000);
    expect(sim.migrations).toHaveLength(settled);
  }
});

test('stops targeting a node that has been silent for 5 s, even without a failure detector', () => {
  const sim = new Simulator(nodes(3));
  sim.runUntil(10_000);
  sim.silence(2);
  sim.runUntil(15_100);
  sim.addTasks(1, 8, ENDLESS);
  sim.runUntil(120_000);
  expect(sim.migrations.filter(({ target }) => target === 2)).toEqual([]);
  expect(sim.counts()).toEqual([4, 0, 4]);
});

test('backs off from a target that does not respond, and tries another node', () => {
  const sim = new Simulator(nodes(3));
  sim.runUntil(10_000);
  sim.addTasks(1, 9, ENDLESS);
  sim.silence(2);
  sim.runUntil(60_000);
  expect(sim.migrations.filter(({ target }) => target === 2).length).toBeLessThanOrEqual(1);
  expect(sim.counts()[0]).toBeLessThanOrEqual(5);
  expect(sim.counts()[1]).toBe(0);
});

test('migrates nothing while balancing is off, and balances once it is turned on', () => {
  const sim = new Simulator(nodes(2));
  sim.send(1, { kind: 'balance', on: false });
  sim.addTasks(1, 6, ENDLESS);
  sim.runUntil(60_000);
  expect(sim.migrations).toEqual([]);
  expect(sim.trace.filter((line) => line.includes('balancing is off on n1'))).toHaveLength(1);
  sim.send(1, { kind: 'balance', on: true });
  sim.runUntil(80_000);
  expect(sim.counts()).toEqual([3, 3]);
});

test.each(['blocked', 'draining'] as const)('sends no processes to a %s node', (admission) => {
  const sim = new Simulator(nodes(3));
  sim.runUntil(2_000);
  sim.send(2, { kind: 'admission', admission });
  sim.runUntil(5_000);
  sim.addTasks(1, 6, ENDLESS);
  sim.runUntil(60_000);
  expect(sim.counts()).toEqual([3, 0, 3]);
});

test('sends no processes to a suspect node', () => {
  const sim = new Simulator(nodes(2));
  sim.runUntil(5_000);
  sim.send(1, { kind: 'members', members: [{ nodeId: 2, status: 'suspect' }] });
  sim.addTasks(1, 6, ENDLESS);
  sim.runUntil(60_000);
  expect(sim.migrations).toEqual([]);
});

test('balances the load with migratable processes when others cannot migrate', () => {
  const sim = new Simulator(nodes(2));
  sim.addTasks(1, 2, { workSeconds: Infinity, migratable: false });
  sim.addTasks(1, 4, ENDLESS);
  sim.runUntil(60_000);
  expect(sim.counts()).toEqual([3, 3]);
  expect([...sim.node(1).tasks.values()].filter(({ migratable }) => !migratable)).toHaveLength(2);
});

test('logs fewer than twenty decisions in an hour when the cluster is stable', () => {
  const sim = new Simulator(nodes(3));
  sim.addTasks(1, 4, ENDLESS);
  sim.runUntil(3_600_000);
  expect(sim.trace.length).toBeLessThan(20);
});

test('makes identical decisions for the same seed, and different decisions for another seed', () => {
  const run = (seed: number): string => {
    const sim = new Simulator(nodes(12), { seed, lossRate: 0.1 });
    sim.addTasks(1, 30, ENDLESS);
    sim.addTasks(7, 30, { workSeconds: 20 });
    sim.runUntil(60_000);
    return sim.trace.join('\n');
  };
  expect(run(4)).toBe(run(4));
  expect(run(4)).not.toBe(run(5));
});
