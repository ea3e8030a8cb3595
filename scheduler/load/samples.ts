// The measurements that the agent takes of its node and its processes in each sample period (at most about a
// second), and passes to the scheduler.

/**
 * A node's computing power. Loads are compared per CPU and adjusted for speed, so that nodes of different
 * sizes can share work.
 */
export interface Capacity {
  /** Number of CPUs that this node may use, greater than 0. Fractional under a CPU quota. */
  readonly cpus: number;
  /** Speed of one CPU, greater than 0. The reference CPU has speed 1. */
  readonly speed: number;
}

/** Measurements of a node over one sample period. */
export interface NodeSample extends Capacity {
  /**
   * Average number of threads that ran or waited for a CPU. The count excludes the agent, and covers only
   * processes that were present at both ends of the period (see agent/scheduling/balancing/sampler.ts).
   */
  readonly runnable: number;
  readonly freeMemoryBytes: number;
  readonly totalMemoryBytes: number;
  /**
   * Percentage of the last ten seconds in which some thread waited for memory (PSI `some avg10`). Undefined
   * if the kernel does not report it.
   */
  readonly memoryPressure?: number | undefined;
  /** A user is working at this node and should not be slowed down by other nodes' processes. */
  readonly hasInteractiveUser: boolean;
  /** Number of guests (migrated process trees) that run on this node. */
  readonly guests: number;
  readonly maxGuests: number;
  /** On a workstation, the memory that arriving guests may still take (see rules/owner.ts). */
  readonly admissibleGuestBytes?: number | undefined;
}

/**
 * Measurements of a process tree over one sample period. A tree is a process and its descendants, which
 * migrate together. The scheduler refers to a tree simply as a process.
 */
export interface ProcessSample {
  /** PID of the tree's root process. */
  readonly pid: number;
  /** Short command name, for human-readable reasons. */
  readonly name: string;
  /** CPU use over the period, where 1 is a whole CPU. */
  readonly load: number;
  readonly migratable: boolean;
  /** A message that explains why `migratable` is false. */
  readonly blockedReason?: string | undefined;
  readonly rssBytes: number;
  /**
   * The tree's contribution to the node's `runnable` in the same period. The value is too low if the tree
   * arrived during the period. If undefined, it is estimated from `load`.
   */
  readonly runnable?: number | undefined;
  /** When the process started, on any node, in ms on the scheduler's clock. */
  readonly startedAtMs: number;
  /** Total CPU time used on all nodes. If undefined, it is estimated from the age and `load`. */
  readonly cpuMs?: number | undefined;
  /** Number of migrations so far. A remote launch does not count. */
  readonly migrationCount: number;
  /**
   * Estimated time that the tree loses by migrating to an average target: the freeze, fixed overhead and
   * waiting for memory.
   */
  readonly migrationCostMs: number;
  /**
   * Fraction of recent time, from 0 to 1, spent waiting for files from the home node. Undefined if the tree's
   * files are local.
   */
  readonly fileWaitShare?: number | undefined;
  /** Bytes read and written per second. */
  readonly ioBytesPerS?: number | undefined;
  /** IDs of the only nodes on which the tree may run. Undefined allows all nodes. */
  readonly allow?: readonly number[] | undefined;
  /** IDs of the nodes on which the tree must not run. */
  readonly deny?: readonly number[] | undefined;
  /**
   * The nice value, from -20 to 19 (default 0). Among trees with similar gains, the highest value migrates
   * first.
   */
  readonly priority?: number | undefined;
  /** When the tree started or arrived on this node, in ms on the scheduler's clock. */
  readonly arrivedAtMs: number;
  /** When the last migration brought the tree to this node. Undefined if no migration did. */
  readonly lastMigratedAtMs?: number | undefined;
}

/**
 * One process's averages over the last sample period: CPUs used, and threads that ran or waited for a CPU.
 */
export interface Usage {
  readonly cpus: number;
  readonly runnable: number;
}
