// Types and helpers for simulator workloads. A workload is a time-ordered sequence of process starts
// (arrivals). The sequence is a pure function of the nodes and a seeded generator, so every scheduling policy
// receives exactly the same arrivals.

/** Returns a random number in [0, 1). The caller chooses the seed. */
export type Rng = () => number;

/** A node's hardware, as workloads and the ideal scheduler (oracle.ts) see it. */
export interface NodeShape {
  readonly id: number;
  readonly cpus: number;
  /** The speed of one CPU, relative to a reference CPU of speed 1. */
  readonly speed: number;
  readonly memoryBytes: number;
}

/** The start of one process. */
export interface Arrival {
  readonly atMs: number;
  /** The ID of the node where the process starts, unless the scheduler places the process elsewhere. */
  readonly node: number;
  /** The process's total work, in seconds on a CPU of speed 1. */
  readonly cpuSeconds: number;
  readonly rssBytes: number;
  /** The number of threads that are runnable at the same time. */
  readonly threads: number;
  readonly migratable: boolean;
  /** Whether the process is started through krgrun, so that the scheduler chooses its node. */
  readonly placed?: boolean;
  /**
   * `key` names this process, and `parentKey` names its parent. A child starts on the node where its parent
   * currently runs, or on `node` if the parent has exited.
   */
  readonly key?: string;
  readonly parentKey?: string;
  /**
   * A duty cycle: the process alternately computes for `onMs` (measured alone on a CPU of speed 1) and sleeps
   * for `offMs`. Without `burst`, the process never sleeps.
   */
  readonly burst?: { readonly onMs: number; readonly offMs: number };
}

/**
 * Generates arrivals in time order. The sequence is finite if the workload has a time limit or a process
 * count.
 */
export type Workload = (nodes: readonly NodeShape[], rng: Rng) => Iterable<Arrival>;

/** Wraps a workload so that every process starts through krgrun, and is therefore placed by the scheduler. */
export function placed(workload: Workload): Workload {
  return function* (nodes, rng) {
    for (const arrival of workload(nodes, rng)) yield { ...arrival, placed: true };
  };
}

/** A node failure at `atMs`. The node returns after `downMs`, without its processes. */
export interface NodeOutage {
  readonly atMs: number;
  readonly node: number;
  readonly downMs: number;
}

export const MIB = 2 ** 20;
export const GIB = 2 ** 30;

/** Default properties of a workload's processes. */
export const DEFAULT_PROCESS = { rssBytes: 32 * MIB, threads: 1, migratable: true } as const;

/**
 * Returns `count` nodes with IDs from 1. The nodes are identical unless `shape` overrides their properties.
 */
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

/** Returns the total capacity of the nodes, as an equivalent number of CPUs of speed 1. */
export function totalSpeed(nodes: readonly NodeShape[]): number {
  return nodes.reduce((sum, { cpus, speed }) => sum + cpus * speed, 0);
}

/** Returns the speed of the fastest CPU, which limits the speed of a single-threaded process. */
export function fastestSpeed(nodes: readonly NodeShape[]): number {
  return Math.max(...nodes.map(({ speed }) => speed));
}
