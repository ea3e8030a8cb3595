// Input and output types of the discrete-event cluster simulator, which runs krg's production scheduler,
// gossip and failure detector on virtual nodes. The entry point is `simulate` in simulate.ts. The "agent" is
// krg's daemon on a node; a process's "home" is the node where the process was started.
import type { PolicyConfig, PolicyName } from '../../../scheduler/config/config';
import type { SchedulerEvent } from '../../../scheduler/state/events';
import type { MachineShape } from './machines/machine';
import type { NetworkOptions } from './machines/network';
import type { ProcessSpec } from './machines/process';
import type { Rng } from './random';

/** The start of a new process. Node IDs start at 1. */
export interface Arrival extends ProcessSpec {
  readonly atMs: number;
  /** The node where the process is started. A `placed` process may be launched on another node. */
  readonly node: number;
  /**
   * For process trees: `key` names this process, and `parentKey` names an earlier process. A child starts on
   * the node where its parent currently runs, instead of on `node`.
   */
  readonly key?: string;
  readonly parentKey?: string;
}

/** The nodes, as a workload sees them. IDs start at 1. */
export type Cluster = readonly (Required<MachineShape> & { readonly id: number })[];

/**
 * Generates arrivals in order of `atMs`, possibly without end. A workload must take all randomness from
 * `rng`, which depends only on the seed, and must use exact-math.ts instead of Math.log, Math.exp and
 * Math.pow. Otherwise the trace hash differs between versions of Node.js.
 */
export type Workload = (cluster: Cluster, rng: Rng) => Iterable<Arrival>;

/** A fault or other external event, applied to the cluster at `atMs`. Node IDs start at 1. */
export type Fault = { readonly atMs: number } & (
  | {
      readonly kind: 'partition';
      readonly from: readonly number[];
      readonly to: readonly number[];
      readonly oneWay?: boolean;
    }
  | { readonly kind: 'heal' }
  | { readonly kind: 'clog'; readonly node: number; readonly delayMs: number }
  | {
      readonly kind: 'network';
      readonly loss?: number;
      readonly duplication?: number;
      readonly reorder?: number;
    }
  /** The machine loses power, and its processes are lost. The machine reboots after `backAfterMs`, if set. */
  | { readonly kind: 'crash'; readonly node: number; readonly backAfterMs?: number }
  /** Only the agent crashes. The processes on the node keep running. */
  | { readonly kind: 'agent-crash'; readonly node: number; readonly backAfterMs?: number }
  | { readonly kind: 'leave'; readonly node: number }
  | { readonly kind: 'stall'; readonly node: number; readonly forMs: number }
  | { readonly kind: 'clock-jump'; readonly node: number; readonly byMs: number }
  | { readonly kind: 'interactive'; readonly node: number; readonly present: boolean }
  /** Sets the amount of memory used by something other than the simulated processes. */
  | { readonly kind: 'memory'; readonly node: number; readonly bytes: number }
  /**
   * Sends an arbitrary scheduler event, such as a change of admission state or policy, to one node, or to all
   * nodes if `node` is omitted.
   */
  | { readonly kind: 'event'; readonly node?: number; readonly event: SchedulerEvent }
);

/** Random faults throughout the run. Rates are for the whole cluster. */
export interface Chaos {
  readonly crashesPerMinute?: number;
  readonly agentCrashesPerMinute?: number;
  readonly stallsPerMinute?: number;
  /** Minimum and maximum duration of an agent stall. Default: 100 and 30,000 ms. */
  readonly stallMs?: readonly [number, number];
  readonly partitionsPerMinute?: number;
  readonly clogsPerMinute?: number;
  readonly clockJumpsPerMinute?: number;
  /**
   * Minimum and maximum duration of crashes, partitions and clogs (added network delay). Default: 2,000 and
   * 20,000 ms.
   */
  readonly durationMs?: readonly [number, number];
  /** At this time the network heals, and no further faults are generated. Default: 80% of the run. */
  readonly untilMs?: number;
  /** Failure probability of each freeze, dump, restore and replacement by a deputy during a migration. */
  readonly migrationFailureRate?: number;
  /**
   * Probability that an agent crashes just before each effect of the migration protocol (a message, disk
   * write or operation on a process). The agent restarts within 3 s.
   */
  readonly deathsPerEffect?: number;
}

export interface MigrationModel {
  /** Downtime of a migration, excluding the memory transfer. The default was measured on real migrations. */
  readonly freezeMs?: number;
  /** Time to launch a process on another node. */
  readonly launchMs?: number;
  /** Time for the home node's fsync of the commit record. */
  readonly commitMs?: number;
}

/**
 * The argument of `simulate` (simulate.ts), for example `simulate({ nodes: 100, seed: 7, seconds: 300,
 * workload })`. The simulation is synchronous, reads the real clock only for `wallMs`, and gives the same
 * result, including the hash of the run's trace, for the same options.
 *
 * `simulate` throws a `SimulationError` as soon as an invariant (checks/invariants.ts) is violated. The error
 * message ends with the command that replays the run.
 */
export interface SimulationOptions {
  /** A number of identical nodes, or the hardware of each node. */
  readonly nodes: number | readonly MachineShape[];
  readonly seed: number;
  /**
   * Length of the run in virtual seconds. With `untilDone`, the run ends earlier if the workload finishes.
   */
  readonly seconds: number;
  readonly untilDone?: boolean;
  readonly workload?: Workload;
  /** Default: `balance`. */
  readonly policy?: PolicyName;
  readonly policyConfig?: Partial<PolicyConfig>;
  readonly network?: NetworkOptions;
  readonly faults?: readonly Fault[];
  readonly chaos?: Chaos;
  readonly migration?: MigrationModel;
  /**
   * Intervals between gossip rounds and between load samples. Default: 200 and 250 ms. An idle cluster
   * samples only once a second.
   */
  readonly gossipEveryMs?: number;
  readonly sampleEveryMs?: number;
  /**
   * Whether a sample decides the time of the next sample, as in the agent (scheduler/load/sampling-pace.ts). Off by
   * default, because the published experiments ran without. An idle cluster then reacts later than a real one.
   */
  readonly pacesBursts?: boolean;
  /**
   * Whether to run the SWIM failure detector. Default: true. Without the detector, all nodes always count as
   * alive.
   */
  readonly membership?: boolean;
  /** Maximum drift of a node's clock, in parts per million. Default: 200. */
  readonly driftPpm?: number;
  /**
   * Processes that start before this time are omitted from `Result.ended`, and so from slowdown statistics.
   * Default: 0.
   */
  readonly warmUpSeconds?: number;
  /** Replay instructions for failure messages, replacing the command line derived from these options. */
  readonly replay?: string;
  /** Receives each line of the human-readable trace, which omits gossip and probes. */
  readonly trace?: (line: string) => void;
  /** Calls `observe` with a view of the cluster every `everyMs` of virtual time. */
  readonly watch?: { readonly everyMs: number; readonly observe: (view: ClusterWatch) => void };
}

export interface ClusterWatch {
  readonly nowMs: number;
  /** The number of runnable threads on each node. Index 0 is node 1. */
  runnable(): number[];
  /** The number of processes on each node. Index 0 is node 1. */
  processes(): number[];
}

/** Statistics of a process that has exited. */
export interface ExitRecord {
  readonly pid: number;
  readonly home: number;
  readonly startedMs: number;
  readonly endedMs: number;
  readonly cpuSeconds: number;
  readonly threads: number;
  readonly migrations: number;
  readonly downtimeMs: number;
  /** Elapsed time, divided by the time that the process would need alone on a CPU of speed 1. */
  readonly slowdown: number;
}

export interface MigrationRecord {
  readonly atMs: number;
  readonly pid: number;
  readonly source: number;
  readonly target: number;
  readonly outcome: 'moved' | 'failed' | 'refused';
  readonly downtimeMs: number;
  /** Time since the process migrated to the source node; Infinity if the process started on that node. */
  readonly residencyMs: number;
  /** Whether the target is the node that the process last migrated from. */
  readonly isReturn: boolean;
  readonly reason: string;
}

/**
 * How quickly the cluster detected one crash. A time of Infinity means that the event did not happen during
 * the run.
 */
export interface Detection {
  readonly node: number;
  readonly atMs: number;
  /**
   * Time from the crash until the first node suspected the crashed node, until the first node declared it
   * dead, and until all live nodes considered it dead.
   */
  readonly suspectMs: number;
  readonly deadMs: number;
  readonly knownToAllMs: number;
}

export interface Counters {
  events: number;
  started: number;
  ended: number;
  lost: number;
  /**
   * The subset of `lost` processes that were killed because the home node and the remote node had no contact
   * for a minute, although neither node had lost power.
   */
  abandoned: number;
  gossips: number;
  probes: number;
  messagesLost: number;
  /** Total bytes sent by all nodes, as estimated by agents/wire-size.ts. */
  bytes: number;
  reserves: number;
  denied: number;
  steals: number;
  migrations: number;
  /** Processes still frozen when the run ends, either in mid-migration or waiting for a node that is down. */
  frozenAtEnd: number;
  failedMigrations: number;
  downtimeMs: number;
  suspicions: number;
  /** How often a node that was up was suspected, and how often such a node was declared dead. */
  falseSuspicions: number;
  falseDeaths: number;
  crashes: number;
  /** The peak number of load table entries on any node. */
  maxTableSize: number;
  /** Not measured; always 0. */
  maxRumors: number;
  /** The peak number of open gossip streams on any node. */
  maxStreams: number;
}

export interface Result {
  readonly seed: number;
  readonly nodes: number;
  /** Elapsed virtual time. */
  readonly seconds: number;
  readonly hash: string;
  readonly wallMs: number;
  readonly counters: Readonly<Counters>;
  readonly ended: readonly ExitRecord[];
  /**
   * The number of processes still alive at the end. `ended` omits them, so their slowdowns are not counted.
   */
  readonly unfinished: number;
  readonly migrations: readonly MigrationRecord[];
  /**
   * For each decision to migrate, reserve or steal, the true age of the load report that the decision was
   * based on.
   */
  readonly reportAgesMs: readonly number[];
  readonly detections: readonly Detection[];
  /** The time at which the last process exited; 0 if no process exited. */
  readonly makespanSeconds: number;
  /**
   * Lower bound on the makespan, over all arrivals: max(total work / total speed, longest process / fastest
   * CPU).
   */
  readonly boundSeconds: number;
}
