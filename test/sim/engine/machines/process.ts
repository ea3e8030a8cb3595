// The state of a simulated process: its resource needs, its progress and its location.

/**
 * A duty cycle. The process repeatedly uses `onMs` of CPU time (all threads together, at speed 1) and sleeps
 * for `offMs`, until its work is done.
 */
export interface Burst {
  readonly onMs: number;
  readonly offMs: number;
}

/** A workload's description of a process. */
export interface ProcessSpec {
  /**
   * Total work of all threads, in seconds on a CPU of speed 1. Infinity means that the process never exits.
   */
  readonly cpuSeconds: number;
  /** The number of runnable threads. Default: 1. */
  readonly threads?: number;
  /** Default: 8 MiB. */
  readonly rssBytes?: number;
  /** Default: true. */
  readonly migratable?: boolean;
  /** The program name shown in the scheduler's explanations. Default: `awk`. */
  readonly name?: string;
  /**
   * Whether the process is started through krgrun, so that the scheduler chooses its node. Otherwise the
   * process starts where the workload creates it (see `Arrival` in api.ts).
   */
  readonly placed?: boolean;
  readonly burst?: Burst;
  readonly allow?: readonly number[];
  readonly deny?: readonly number[];
  readonly priority?: number;
}

export type ProcessState = 'running' | 'sleeping' | 'frozen' | 'starting' | 'ended' | 'lost';

export interface Process {
  readonly pid: number;
  /** The home node: the node on which the process was started. */
  readonly home: number;
  readonly name: string;
  readonly spec: ProcessSpec;
  readonly threads: number;
  readonly rssBytes: number;
  readonly migratable: boolean;
  readonly startedUs: number;
  /**
   * The node that has the process loaded in memory; 0 while the process is frozen, and after it has ended.
   */
  node: number;
  state: ProcessState;
  /**
   * CPU seconds at speed 1 until the process exits (`remaining`), and until it exits or sleeps (`segment`).
   */
  remaining: number;
  segment: number;
  /** The machine's virtual time (`Machine.service`) when `remaining` and `segment` were last updated. */
  serviceAtUpdate: number;
  /** Total CPU seconds used so far, and the value of that total at the last load sample. */
  used: number;
  usedAtSample: number;
  /**
   * The start of the current runnable period, and the runnable time between the last sample and that period.
   */
  runsFromUs: number;
  ranUs: number;
  arrivedUs: number;
  /** The time of the last migration; undefined if the process has never migrated. */
  migratedUs: number | undefined;
  migrations: number;
  /**
   * The generation of the copy that ran most recently; 0 if the process has never left
   * home.
   */
  generation: number;
  /** The node on which the process runs or sleeps; 0 if no copy is active, as during a migration. */
  runningAt: number;
  /**
   * For a frozen process: the state in which the process will resume, and the time at which it was frozen.
   */
  resumesAs: 'running' | 'sleeping';
  frozenFromUs: number;
  /**
   * Whether the simulator's invariant checks accept the loss of this process. True if a node with a copy of
   * the process failed while no other copy was running, and the process has not run since.
   */
  isLossExcused: boolean;
  endedUs: number;
  /** Total time for which migrations have kept the process frozen. */
  downtimeUs: number;
  /** The index of the process in `Machine.processes`. */
  slot: number;
}

const DEFAULT_RSS_BYTES = 8 << 20;

/** Creates a process in the `starting` state on `node`. */
export function createProcess(
  pid: number,
  home: number,
  node: number,
  spec: ProcessSpec,
  startedUs: number,
): Process {
  return {
    pid,
    home,
    node,
    spec,
    startedUs,
    name: spec.name ?? 'awk',
    threads: spec.threads ?? 1,
    rssBytes: spec.rssBytes ?? DEFAULT_RSS_BYTES,
    migratable: spec.migratable ?? true,
    state: 'starting',
    remaining: spec.cpuSeconds,
    segment: Math.min(spec.cpuSeconds, burstSeconds(spec)),
    serviceAtUpdate: 0,
    used: 0,
    usedAtSample: 0,
    runsFromUs: 0,
    ranUs: 0,
    arrivedUs: startedUs,
    migratedUs: undefined,
    migrations: 0,
    generation: 0,
    runningAt: 0,
    resumesAs: 'running',
    frozenFromUs: 0,
    isLossExcused: false,
    endedUs: -1,
    downtimeUs: 0,
    slot: -1,
  };
}

/** Returns the CPU seconds in one full burst, or Infinity for a process that never sleeps. */
export function burstSeconds({ burst }: ProcessSpec): number {
  return burst === undefined ? Infinity : burst.onMs / 1000;
}
