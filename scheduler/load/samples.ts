// What the agent measures once a second and hands to the scheduler.

/**
 * How fast a node can compute. Loads are compared per CPU and by speed, so that unlike nodes can share work.
 */
export interface Capacity {
  /** CPUs this node may use; a fraction when a quota says so. Above 0. */
  readonly cpus: number;
  /** Speed of one CPU relative to the others in the cluster; 1 is the yardstick. Above 0. */
  readonly speed: number;
}

/** One second of a node. */
export interface NodeSample extends Capacity {
  /**
   * Average number of tasks that ran or waited for a CPU over the last second, the agent's own excluded, of
   * processes that were here at both ends of it (agent/scheduling/balancing/sampler.ts).
   */
  readonly runnable: number;
  readonly freeMemoryBytes: number;
  readonly totalMemoryBytes: number;
  /**
   * Part of the last ten seconds, in percent, in which some task waited for memory (PSI `some avg10`);
   * undefined where the kernel does not tell.
   */
  readonly memoryPressure?: number | undefined;
  /** Somebody sits at this node and shall not notice the others' work. */
  readonly hasInteractiveUser: boolean;
  /** Bodies running here, and how many there may be at most. */
  readonly guests: number;
  readonly maxGuests: number;
}

/** One second of a unit: a process and its descendants, which move together. */
export interface ProcessSample {
  /** The PID of the unit's first process. */
  readonly pid: number;
  /** Its short name, for the reasons people read. */
  readonly name: string;
  /** CPUs it used over the last second: 1 is one whole CPU. */
  readonly load: number;
  readonly migratable: boolean;
  /** Why it is not movable, in one sentence. */
  readonly blockedReason?: string | undefined;
  readonly rssBytes: number;
  /**
   * Its part in the node's `runnable` over the same second: less than what it will be when it came in the
   * middle of that second. Undefined: reckoned from `load`.
   */
  readonly runnable?: number | undefined;
  /** When it was born, wherever that was, on the clock of `now`, in milliseconds. */
  readonly startedAtMs: number;
  /**
   * CPU time it has used in all its life, wherever that was, in milliseconds; undefined: reckoned from its
   * age and `load`.
   */
  readonly cpuMs?: number | undefined;
  /** How often it has moved, births away not counted. */
  readonly migrationCount: number;
  /**
   * What moving it to an average target costs it, in milliseconds: the freeze, fixed costs and the memory it
   * waits for.
   */
  readonly migrationCostMs: number;
  /** Part of its time, 0 to 1, in which it waited for its home's files lately; undefined: it has them here. */
  readonly fileWaitShare?: number | undefined;
  /** Bytes read and written a second. */
  readonly ioBytesPerS?: number | undefined;
  /** The only nodes it may go to, by id; undefined: any. */
  readonly allow?: readonly number[] | undefined;
  /** Nodes it must not go to, by id. */
  readonly deny?: readonly number[] | undefined;
  /** Its nice value, -20 to 19; undefined: 0. Of processes that gain alike the nicest goes first. */
  readonly priority?: number | undefined;
  /** When it was born here or came here, on the clock of `now`, in milliseconds. */
  readonly arrivedAtMs: number;
  /** When a move last brought it here; undefined when none did. */
  readonly lastMigratedAtMs?: number | undefined;
}

/** One process over the last period: CPUs used, and threads that ran or wanted to. */
export interface Usage {
  readonly cpus: number;
  readonly runnable: number;
}
