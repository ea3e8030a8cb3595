// The simulator's named workloads, labeled (a) to (j). No trace of a real site was available, so all
// workloads are synthesized from published marginal distributions. `rho` is the cluster's utilization. The
// functions are pure.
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

/** Workload parameters. Each workload ignores the parameters that do not apply to it. */
export interface WorkloadOptions {
  readonly rho?: number;
  /** Arrivals stop after this time. */
  readonly seconds?: number;
  /** The number of processes in a batch workload. */
  readonly count?: number;
  /**
   * In seconds. `awk` and `flashCrowd`: the CPU time of each process. `bursts`: twice the CPU time of each
   * process. `borg`: the longest lifetime.
   */
  readonly length?: number;
  /** For batch workloads: the time of the first start, and the interval between starts. Both default to 0. */
  readonly startMs?: number;
  readonly intervalMs?: number;
}

/**
 * (a) The workload of Harchol-Balter and Downey: Poisson arrivals on all nodes, with lifetimes from 1 to 300
 * s. The probability of living longer than T falls as 1/T.
 */
export function hbd({ rho = 0.7, seconds = 600 }: WorkloadOptions = {}): Workload {
  return (nodes, rng) => poisson(nodes, rng, { rho, seconds, lifetimes: HBD, weight: bySpeed });
}

/**
 * Workload (a) plus the short processes that Harchol-Balter and Downey omitted. Nine in ten processes live
 * for less than a second, which is too short for a migration to pay off.
 */
export function interactive({ rho = 0.7, seconds = 600 }: WorkloadOptions = {}): Workload {
  return (nodes, rng) =>
    poisson(nodes, rng, { rho, seconds, lifetimes: mixture(0.9, logUniform(0.01, 1), HBD), weight: bySpeed });
}

/**
 * (b) Lifetimes with a tail as heavy as in Google's Borg trace, truncated at `length` seconds. A few
 * processes account for most of the work.
 */
export function borg({ rho = 0.7, seconds = 600, length = 3600 }: WorkloadOptions = {}): Workload {
  return (nodes, rng) =>
    poisson(nodes, rng, { rho, seconds, lifetimes: pareto(BORG_ALPHA, 1, length), weight: bySpeed });
}

/** (c) The classic openMosix test: identical awk loops that all start together on the first node. */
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

/** (d) Hot spots: the arrival rate of the k-th node is proportional to k^-0.8. */
export function hotSpots({ rho = 0.6, seconds = 600 }: WorkloadOptions = {}): Workload {
  return (nodes, rng) =>
    poisson(nodes, rng, { rho, seconds, lifetimes: HBD, weight: (_node, index) => pow(index + 1, -0.8) });
}

/**
 * (e) A flash crowd: four processes per node start simultaneously, all on the login nodes, which are a tenth
 * of the cluster.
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

/**
 * (f) A load that tempts the scheduler to flap: two processes per node, which alternate between running and
 * sleeping in phases of 1 to 60 s.
 */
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
 * (g) Nodes with speeds 1, 2 and 4, all with the same arrival rate. Use this workload with `unequalNodes`.
 */
export function unequal({ rho = 0.7, seconds = 600 }: WorkloadOptions = {}): Workload {
  return (nodes, rng) => poisson(nodes, rng, { rho, seconds, lifetimes: HBD });
}

/** Returns `count` nodes whose speeds cycle through 1, 2 and 4. */
export function unequalNodes(count: number): NodeShape[] {
  return nodeShapes(count, (id) => ({ speed: [4, 1, 2][id % 3] ?? 1 }));
}

/** (h) Memory hogs: one process in ten uses between an eighth and three quarters of its node's memory. */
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
 * (i) Fork trees: each build starts 2 to 16 compilers within a few seconds, on the node where the build
 * currently runs. Each compiler needs 0.2 to 20 CPU seconds.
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
 * (j) Churn: returns node outages to combine with the arrivals of workload (a). By default, 1% of the nodes
 * fail per minute. A failed node returns after 30 s.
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

/** The workloads, keyed by the names that `npm run sim -- --workload` accepts. */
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
  churn: hbd, // only the arrivals; the caller must add the outages from `churn`
};

/** Returns `count` nodes with the hardware that the named workload is designed for. */
export function nodesFor(name: string, count: number): NodeShape[] {
  return name === 'unequal'
    ? unequalNodes(count)
    : nodeShapes(count, () => ({ memoryBytes: (name === 'memory-hogs' ? 8 : 64) * GIB }));
}

function bySpeed({ cpus, speed }: NodeShape): number {
  return cpus * speed;
}

// Expands each root into its tree, and yields all arrivals in time order. A tree's arrivals never precede its
// root, so every buffered arrival up to the next root's time can be yielded.
function* mergeByTime(roots: Iterable<Arrival>, treeOf: (root: Arrival) => Arrival[]): Generator<Arrival> {
  let waiting: Arrival[] = [];
  for (const root of roots) {
    waiting.sort((left, right) => left.atMs - right.atMs);
    const due = waiting.findIndex(({ atMs }) => atMs > root.atMs);
    yield* due === -1 ? waiting : waiting.slice(0, due);
    waiting = [...(due === -1 ? [] : waiting.slice(due)), ...treeOf(root)];
  }
  yield* waiting.sort((left, right) => left.atMs - right.atMs);
}
