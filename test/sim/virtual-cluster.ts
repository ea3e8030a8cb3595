// Helpers for tests that use simulator.ts: build node lists, and compute cluster-wide metrics.
import type { Simulator } from './simulator';
import type { NodeSpec } from './virtual-node';

/**
 * Returns `count` node specs with IDs from 1. The nodes are identical unless `shape` overrides their
 * properties.
 */
export function nodes(count: number, shape: (id: number) => Omit<NodeSpec, 'id'> = () => ({})): NodeSpec[] {
  return Array.from({ length: count }, (_, index) => ({ ...shape(index + 1), id: index + 1 }));
}

/** Returns the highest number of simulated processes on any node, minus the lowest. */
export function imbalance(sim: Simulator): number {
  const counts = sim.counts();
  return Math.max(...counts) - Math.min(...counts);
}

/** Returns the total capacity of the nodes, as an equivalent number of CPUs of speed 1. */
export function capacity(specs: readonly NodeSpec[]): number {
  return specs.reduce((sum, { cpus = 1, speed = 1 }) => sum + cpus * speed, 0);
}
