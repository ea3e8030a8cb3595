// The workloads a to j by name. Pure; no trace of a real site can be had here, so all are made from published
// marginals.
import { pow } from '../engine/exact-math';
import { batch, exponentialInterval, poisson } from './arrivals';
import { BORG_ALPHA, HBD, constant, logUniform, mixture, pareto, type Lifetimes } from './lifetimes';
import {
  GIB,
  MIB,
  DEFAULT_PROCESS,
  nodeShapes,
  type Arrival,
  type NodeOutage,
  type NodeShape,
  type Rng,
  type Workload,
} from './workload';

/** What may be chosen about a workload; each takes what it can use. */
export interface WorkloadOptions {
  readonly rho?: number;
  /** Births end then. */
  readonly seconds?: number;
  /** How many processes, where it is a number at once. */
  readonly count?: number;
  /** CPU seconds of each, where all are alike. */
  readonly length?: number;
  /**
   * When a number at once begins, and how long after each other they are started, in ms; 0 and 0 unless said.
   */
  readonly startMs?: number;
  readonly intervalMs?: number;
}

/** (a) Harchol-Balter and Downey: Poisson births everywhere, lifetimes 1/T from 1 to 300 s. */
export function hbd({ rho = 0.7, seconds = 600 }: WorkloadOptions = {}): Workload {
  return (nodes, rng) => poisson(nodes, rng, { rho, seconds, lifetimes: HBD, weight: bySpeed });
}

/**
 * (a) with what those authors left out: nine of ten processes live less than a second and must never be
 * moved.
 */
export function interactive({ rho = 0.7, seconds = 600 }: WorkloadOptions = {}): Workload {
  return (nodes, rng) =>
    poisson(nodes, rng, { rho, seconds, lifetimes: mixture(0.9, logUniform(0.01, 1), HBD), weight: bySpeed });
}

/** (b) A tail as heavy as Borg's, cut off at an hour: a few processes are most of the work. */
export function borg({ rho = 0.7, seconds = 600, length = 3600 }: WorkloadOptions = {}): Workload {
  return (nodes, rng) =>
    poisson(nodes, rng, { rho, seconds, lifetimes: pareto(BORG_ALPHA, 1, length), weight: bySpeed });
}

/** (c) The classic: awk loops, all alike, all started on the first node at once. */
export function awk({ count, length = 60, startMs, intervalMs }: WorkloadOptions = {}): Workload {
  return (nodes, rng) =>
    batch(rng, {
      count: count ?? 4 * nodes.length,
      lifetimes: constant(length),
      pickNode: () => nodes[0]?.id ?? 1,
      startMs,
      intervalMs,
    });
}

/** (d) Hot spots: births as rank^-0.8. */
export function hotSpots({ rho = 0.6, seconds = 600 }: WorkloadOptions = {}): Workload {
  return (nodes, rng) =>
    poisson(nodes, rng, { rho, seconds, lifetimes: HBD, weight: (_node, index) => pow(index + 1, -0.8) });
}

/**
 * (e) A flash crowd: four processes a node, all at once, at the front doors, which are a tenth of the nodes.
 */
export function flashCrowd({ count, length, startMs, intervalMs }: WorkloadOptions = {}): Workload {
  const lifetimes: Lifetimes = length === undefined ? HBD : constant(length);
  return (nodes, rng) => {
    const loginNodes = Math.max(1, Math.floor(nodes.length / 10));
    return batch(rng, {
      count: count ?? 4 * nodes.length,
      lifetimes,
      pickNode: (random) => nodes[Math.floor(random() * loginNodes)]?.id ?? 1,
      startMs,
      intervalMs,
    });
  };
}

/** (f) Bait for thrashing: two processes a node that run and sleep for 1 to 60 s in turns. */
export function bursts({ count, length = 300, startMs = 0 }: WorkloadOptions = {}): Workload {
  const phaseMs = logUniform(1_000, 60_000);
  return function* (nodes, rng) {
    for (let index = 0; index < (count ?? 2 * nodes.length); index++) {
      const node = nodes[Math.floor(rng() * nodes.length)]?.id ?? 1;
      yield {
        ...DEFAULT_PROCESS,
        atMs: startMs,
        node,
        cpuSeconds: length / 2,
        burst: { onMs: phaseMs.draw(rng), offMs: phaseMs.draw(rng) },
      };
    }
  };
}

/**
 * (g) Speeds 1 : 2 : 4, as many births on the slow nodes as on the fast ones. Its nodes are `unequalNodes`.
 */
export function unequal({ rho = 0.7, seconds = 600 }: WorkloadOptions = {}): Workload {
  return (nodes, rng) => poisson(nodes, rng, { rho, seconds, lifetimes: HBD });
}

export function unequalNodes(count: number): NodeShape[] {
  return nodeShapes(count, (id) => ({ speed: [4, 1, 2][id % 3] ?? 1 }));
}

/** (h) Memory hogs: one process in ten has an eighth to three quarters of its node's memory. */
export function memoryHogs({ rho = 0.5, seconds = 600 }: WorkloadOptions = {}): Workload {
  const memoryShare = logUniform(1 / 8, 3 / 4);
  return (nodes, rng) =>
    poisson(nodes, rng, {
      rho,
      seconds,
      lifetimes: HBD,
      shape: (random, { memoryBytes }) =>
        random() < 0.1 ? { rssBytes: Math.floor(memoryBytes * memoryShare.draw(random)) } : {},
    });
}

/**
 * (i) Fork trees: builds that start 2 to 16 compilers of 0.2 to 20 s within seconds, wherever the build is by
 * then.
 */
export function forkTrees({ rho = 0.6, seconds = 600 }: WorkloadOptions = {}): Workload {
  const compilers = logUniform(0.2, 20);
  return (nodes, rng) =>
    mergeByTime(
      poisson(nodes, rng, { rho, seconds, lifetimes: constant(1 + 9 * compilers.mean) }),
      (root) => {
        const key = `build-${root.atMs}`;
        const tree: Arrival[] = [
          { ...DEFAULT_PROCESS, key, atMs: root.atMs, node: root.node, cpuSeconds: 1 },
        ];
        for (let remaining = 2 + Math.floor(rng() * 15), atMs = root.atMs; remaining > 0; remaining--) {
          atMs += exponentialInterval(rng, 300);
          tree.push({
            ...DEFAULT_PROCESS,
            rssBytes: 64 * MIB,
            parentKey: key,
            atMs,
            node: root.node,
            cpuSeconds: compilers.draw(rng),
          });
        }
        return tree;
      },
    );
}

/**
 * (j) Churn: of the nodes one in a hundred is lost every minute and comes back after half a minute. The
 * births are (a).
 */
export function churn(
  nodes: readonly NodeShape[],
  rng: Rng,
  seconds: number,
  perMinute = 0.01,
): NodeOutage[] {
  const outages: NodeOutage[] = [];
  const meanIntervalMs = 60_000 / (perMinute * nodes.length);
  for (
    let atMs = exponentialInterval(rng, meanIntervalMs);
    atMs < 1000 * seconds;
    atMs += exponentialInterval(rng, meanIntervalMs)
  ) {
    outages.push({ atMs, node: nodes[Math.floor(rng() * nodes.length)]?.id ?? 1, downMs: 30_000 });
  }
  return outages;
}

/** By the name that `npm run sim -- --workload` takes. */
export const WORKLOADS: Readonly<Record<string, (options?: WorkloadOptions) => Workload>> = {
  hbd,
  interactive,
  borg,
  awk,
  'hot-spots': hotSpots,
  'flash-crowd': flashCrowd,
  bursts,
  unequal,
  'memory-hogs': memoryHogs,
  'fork-trees': forkTrees,
  churn: hbd,
};

/** The nodes a workload is meant for. */
export function nodesFor(name: string, count: number): NodeShape[] {
  return name === 'unequal'
    ? unequalNodes(count)
    : nodeShapes(count, () => ({ memoryBytes: (name === 'memory-hogs' ? 8 : 64) * GIB }));
}

function bySpeed({ cpus, speed }: NodeShape): number {
  return cpus * speed;
}

// Trees come after their roots, so all that is earlier than the next root can go out.
function* mergeByTime(roots: Iterable<Arrival>, treeOf: (root: Arrival) => Arrival[]): Generator<Arrival> {
  let waiting: Arrival[] = [];
  for (const root of roots) {
    waiting.sort((remaining, right) => remaining.atMs - right.atMs);
    const due = waiting.findIndex(({ atMs }) => atMs > root.atMs);
    yield* due === -1 ? waiting : waiting.slice(0, due);
    waiting = [...(due === -1 ? [] : waiting.slice(due)), ...treeOf(root)];
  }
  yield* waiting.sort((remaining, right) => remaining.atMs - right.atMs);
}
