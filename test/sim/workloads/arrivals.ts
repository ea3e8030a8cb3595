// Where and when processes are born: Poisson streams over nodes with weights, and the events of one moment.
// Pure.
import { ln } from '../engine/exact-math';
import type { Lifetimes } from './lifetimes';
import { DEFAULT_PROCESS, type Arrival, type NodeShape, type Rng } from './workload';

/** Options of a steady stream of births. */
export interface PoissonOptions {
  /**
   * CPU seconds asked for in a second, over what all nodes can do in one: below 1, or the queues grow for
   * ever.
   */
  readonly rho: number;
  /** No births after that; the run may go on. */
  readonly seconds: number;
  readonly lifetimes: Lifetimes;
  /** The relative rate of births on a node; alike without it. */
  readonly weight?: (node: NodeShape, index: number) => number;
  /** What is not usual about a process. */
  readonly shape?: (rng: Rng, node: NodeShape) => Partial<Arrival>;
}

/**
 * One Poisson stream for all nodes, which is the same as one for each: exponential gaps, the node by its
 * weight.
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

/** A number of births at once, or as fast as a shell can start them. */
export interface BatchOptions {
  readonly count: number;
  readonly lifetimes: Lifetimes;
  readonly pickNode: (rng: Rng) => number;
  /** The first is born then, and so long after it the next; 0 and 0 unless said. */
  readonly startMs?: number;
  readonly intervalMs?: number;
}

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

/** Exponential with that mean. */
export function exponentialInterval(rng: Rng, mean: number): number {
  return -mean * ln(1 - rng());
}

/** From a number in [0, 1) to an index, each as likely as its weight says. */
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
