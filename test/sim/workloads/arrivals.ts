// Arrival processes for simulator workloads, which determine when and on which node processes start: Poisson
// streams with per-node weights, and batches.
import { ln } from '../engine/exact-math';
import type { Lifetimes } from './lifetimes';
import { DEFAULT_PROCESS, type Arrival, type NodeShape, type Rng } from './workload';

/** Options for a Poisson stream of process starts. */
export interface PoissonOptions {
  /**
   * The utilization: offered CPU work divided by the cluster's capacity. Must be below 1, or the queues grow
   * without bound.
   */
  readonly rho: number;
  /** Arrivals stop after this time, although the simulation may continue. */
  readonly seconds: number;
  readonly lifetimes: Lifetimes;
  /** The relative arrival rate of a node. Default: equal for all nodes. */
  readonly weight?: (node: NodeShape, index: number) => number;
  /** Returns the properties in which a new process differs from `DEFAULT_PROCESS`. */
  readonly shape?: (rng: Rng, node: NodeShape) => Partial<Arrival>;
}

/**
 * Generates one Poisson stream for the whole cluster, with exponential inter-arrival times, and picks each
 * arrival's node by weight. This is equivalent to an independent Poisson stream per node.
 */
export function* poisson(
  nodes: readonly NodeShape[],
  rng: Rng,
  { rho, seconds, lifetimes, weight = () => 1, shape = () => ({}) }: PoissonOptions,
): Generator<Arrival> {
  const capacity = nodes.reduce((sum, { cpus, speed }) => sum + cpus * speed, 0);
  const meanIntervalMs = (1000 * lifetimes.mean) / (rho * capacity);
  const pick = weightedPicker(nodes.map(weight));
  for (
    let atMs = exponentialInterval(rng, meanIntervalMs);
    atMs < 1000 * seconds;
    atMs += exponentialInterval(rng, meanIntervalMs)
  ) {
    const node = nodes[pick(rng())] ?? fail();
    const cpuSeconds = lifetimes.draw(rng);
    yield { ...DEFAULT_PROCESS, atMs, node: node.id, cpuSeconds, ...shape(rng, node) };
  }
}

/** Options for a batch: processes that start simultaneously, or in quick succession as from a shell loop. */
export interface BatchOptions {
  readonly count: number;
  readonly lifetimes: Lifetimes;
  readonly pickNode: (rng: Rng) => number;
  /** The time of the first start, and the interval between starts. Both default to 0. */
  readonly startMs?: number;
  readonly intervalMs?: number;
}

/** Generates `count` arrivals at regular intervals. */
export function* batch(
  rng: Rng,
  { count, lifetimes, pickNode, startMs = 0, intervalMs = 0 }: BatchOptions,
): Generator<Arrival> {
  for (let index = 0; index < count; index++)
    yield {
      ...DEFAULT_PROCESS,
      atMs: startMs + index * intervalMs,
      node: pickNode(rng),
      cpuSeconds: lifetimes.draw(rng),
    };
}

/** Draws an exponentially distributed value with the given mean. */
export function exponentialInterval(rng: Rng, mean: number): number {
  return -mean * ln(1 - rng());
}

/**
 * Returns a function that maps a uniform number in [0, 1) to an index, with probability proportional to the
 * index's weight.
 */
export function weightedPicker(weights: readonly number[]): (draw: number) => number {
  const cumulative: number[] = [];
  let sum = 0;
  for (const weight of weights) cumulative.push((sum += weight));
  return (draw) => {
    let [low, high] = [0, cumulative.length - 1];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((cumulative[middle] ?? 0) > draw * sum) high = middle;
      else low = middle + 1;
    }
    return low;
  };
}

function fail(): never {
  throw new Error('a workload needs at least one node');
}
