// A simulated process, as data: what it wants, how far it came, where it is.

/**
 * Computes what takes `onMs` alone on a CPU of speed 1, sleeps for `offMs`, and so on until its work is done.
 */
export interface Burst {
  readonly onMs: number;
  readonly offMs: number;
}

/** What the workload says of a process. */
export interface ProcessSpec {
  /** CPU seconds it needs on a CPU of speed 1, of all its threads together; Infinity: it never ends. */
  readonly cpuSeconds: number;
  /** Runnable threads; 1 unless said. */
  readonly threads?: number;
  /** 8 MiB unless said. */
  readonly rssBytes?: number;
  /** True unless said. */
  readonly migratable?: boolean;
  /** Short name for reasons people read; `awk` unless said. */
  readonly name?: string;
  /** Started through krgrun: the scheduler is asked where. Otherwise it is born where its parent is. */
  readonly placed?: boolean;
  readonly burst?: Burst;
  readonly allow?: readonly number[];
  readonly deny?: readonly number[];
  readonly priority?: number;
}

export type ProcessState = 'running' | 'sleeping' | 'frozen' | 'starting' | 'ended' | 'lost';

export interface Process {
  readonly pid: number;
  /** Node it was born on. */
  readonly home: number;
  readonly name: string;
  readonly spec: ProcessSpec;
  readonly threads: number;
  readonly rssBytes: number;
  readonly migratable: boolean;
  readonly startedUs: number;
  /** Node whose memory it is in; 0 when it has ended. */
  node: number;
  state: ProcessState;
  /** CPU seconds of speed 1 until it ends, and until it ends or sleeps. */
  remaining: number;
  segment: number;
  /** Service of its node at which the two were last brought up to date, CPU seconds a thread. */
  serviceAtUpdate: number;
  /** CPU seconds used in all its life, and as the agent of this node last saw them. */
  used: number;
  usedAtSample: number;
  /** Since when it runs, and for how long it ran before that since the last sample. */
  runsFromUs: number;
  ranUs: number;
  arrivedUs: number;
  /** When a move last brought it here; undefined when none did. */
  migratedUs: number | undefined;
  migrations: number;
  /** The incarnation that ran last; 0: it was never moved. */
  generation: number;
  /** Node on which it runs or sleeps; 0: none, it is on its way, or was. */
  runningAt: number;
  /** What it does when it is let go on, and since when it is held up. */
  resumesAs: 'running' | 'sleeping';
  frozenFromUs: number;
  /**
   * A node that had it was lost while it ran nowhere else, and it has not run since: nobody owes it anything.
   */
  isLossExcused: boolean;
  endedUs: number;
  /** Microseconds for which moves kept it from running. */
  downtimeUs: number;
  /** Its place in the list of its machine. */
  slot: number;
}

const DEFAULT_RSS_BYTES = 8 << 20;

/** A process that is about to begin on `node`. */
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

/** CPU seconds until it sleeps, when it has just begun to run. */
export function burstSeconds({ burst }: ProcessSpec): number {
  return burst === undefined ? Infinity : burst.onMs / 1000;
}
