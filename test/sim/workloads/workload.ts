// What a workload is: births of processes, in order of time, as pure functions of the nodes and a seeded
// generator. So every policy is given the very same births.

/** A random number in [0, 1). The caller owns the seed. */
export type Rng = () => number;

/** A node as a workload and an oracle see it. */
export interface NodeShape {
  readonly id: number;
  readonly cpus: number;
  /** CPU seconds of speed 1 that one of its CPUs does in a second. */
  readonly speed: number;
  readonly memoryBytes: number;
}

/** The birth of one process. */
export interface Arrival {
  readonly atMs: number;
  /** The id of the node it is born on, unless it is placed elsewhere. */
  readonly node: number;
  /** CPU seconds on a CPU of speed 1 until it ends. */
  readonly cpuSeconds: number;
  readonly rssBytes: number;
  /** Threads that run at the same time. */
  readonly threads: number;
  readonly migratable: boolean;
  /** Started through krgrun, so that the scheduler is asked where; else it is born on `node`. */
  readonly placed?: boolean;
  /**
   * Its name, and that of its parent: it is born where its parent is by then, on `node` when that has ended.
   */
  readonly key?: string;
  readonly parentKey?: string;
  /**
   * Computes what takes that long alone on a CPU of speed 1, then sleeps that long, in turns; without it runs
   * to its end.
   */
  readonly burst?: { readonly onMs: number; readonly offMs: number };
}

/** Births in order of time. It ends by itself when it has a horizon or a number. */
export type Workload = (nodes: readonly NodeShape[], rng: Rng) => Iterable<Arrival>;

/** The same births, each through krgrun. */
export function placed(workload: Workload): Workload {
  return function* (nodes, rng) {
    for (const arrival of workload(nodes, rng)) yield { ...arrival, placed: true };
  };
}

/** A node that is lost at some time and comes back, empty, after `downMs`. */
export interface NodeOutage {
  readonly atMs: number;
  readonly node: number;
  readonly downMs: number;
}

export const MIB = 2 ** 20;
export const GIB = 2 ** 30;

/** What is usual: 32 MiB, one thread, may move. */
export const DEFAULT_PROCESS = { rssBytes: 32 * MIB, threads: 1, migratable: true } as const;

/** `count` nodes alike, ids from 1, but for what `shape` says. */
export function nodeShapes(
  count: number,
  shape: (id: number) => Partial<Omit<NodeShape, 'id'>> = () => ({}),
): NodeShape[] {
  return Array.from({ length: count }, (_, index) => ({
    cpus: 1,
    speed: 1,
    memoryBytes: 8 * GIB,
    ...shape(index + 1),
    id: index + 1,
  }));
}

/** CPU seconds of speed 1 that all nodes together do in a second. */
export function totalSpeed(nodes: readonly NodeShape[]): number {
  return nodes.reduce((sum, { cpus, speed }) => sum + cpus * speed, 0);
}

/** The speed of the fastest CPU: no process of one thread runs faster. */
export function fastestSpeed(nodes: readonly NodeShape[]): number {
  return Math.max(...nodes.map(({ speed }) => speed));
}
