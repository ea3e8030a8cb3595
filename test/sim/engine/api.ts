// Types of what goes into a simulation and what comes out of it.
import type { PolicyConfig, PolicyName } from '../../../scheduler/config/config';
import type { SchedulerEvent } from '../../../scheduler/state/events';
import type { MachineShape } from './machines/machine';
import type { NetworkOptions } from './machines/network';
import type { ProcessSpec } from './machines/process';
import type { Rng } from './random';

/** A process that is born. Ids of nodes begin with 1. */
export interface Arrival extends ProcessSpec {
  readonly atMs: number;
  /** Where it is started: `placed` ones may begin elsewhere. */
  readonly node: number;
  /**
   * A name for it, and that of one before it where whose unit runs by then it is born instead of `node`:
   * trees of processes.
   */
  readonly key?: string;
  readonly parentKey?: string;
}

/** The nodes, as a workload sees them; ids begin with 1. */
export type Cluster = readonly (Required<MachineShape> & { readonly id: number })[];

/**
 * Arrivals in the order of `atMs`; may be endless. Drawn with `rng`, which depends on the seed alone, and
 * with exact-math.ts instead of Math.log, exp and pow: only then is the hash the same on every version of
 * Node.
 */
export type Workload = (cluster: Cluster, rng: Rng) => Iterable<Arrival>;

/** Something done to the cluster at a time. Node ids begin with 1. */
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
  /** The computer loses power; with `backAfterMs` it starts again then. Its processes are lost. */
  | { readonly kind: 'crash'; readonly node: number; readonly backAfterMs?: number }
  /** The agent alone ends; its processes go on. */
  | { readonly kind: 'agent-crash'; readonly node: number; readonly backAfterMs?: number }
  | { readonly kind: 'leave'; readonly node: number }
  | { readonly kind: 'stall'; readonly node: number; readonly forMs: number }
  | { readonly kind: 'clock-jump'; readonly node: number; readonly byMs: number }
  | { readonly kind: 'interactive'; readonly node: number; readonly present: boolean }
  /** Memory taken by something that is no process of ours. */
  | { readonly kind: 'memory'; readonly node: number; readonly bytes: number }
  /**
   * Any event for the scheduler of a node, such as an admission or another policy; without `node` for all.
   */
  | { readonly kind: 'event'; readonly node?: number; readonly event: SchedulerEvent }
);

/** Faults by chance, all through the run. Rates are for the whole cluster. */
export interface Chaos {
  readonly crashesPerMinute?: number;
  readonly agentCrashesPerMinute?: number;
  readonly stallsPerMinute?: number;
  /** Shortest and longest stall, 100 and 30,000 ms unless said. */
  readonly stallMs?: readonly [number, number];
  readonly partitionsPerMinute?: number;
  readonly clogsPerMinute?: number;
  readonly clockJumpsPerMinute?: number;
  /** How long nodes stay down, cuts and clogs last: shortest and longest, 2,000 and 20,000 ms unless said. */
  readonly durationMs?: readonly [number, number];
  /** Nothing further is begun after this time, and everything is healed; 80 % of the run unless said. */
  readonly untilMs?: number;
  /** Probability that a step of a move fails, at each of its steps. */
  readonly migrationFailureRate?: number;
  /**
   * Probability that an agent dies before an effect of a hand-off, at each of them; it is back within 3 s.
   */
  readonly deathsPerEffect?: number;
}

export interface MigrationModel {
  /** How long a process stands still however small it is, in ms: measured on this project's own moves. */
  readonly freezeMs?: number;
  /** Starting a process on another node, in ms. */
  readonly launchMs?: number;
  /** The home's fsync at the commit, in ms. */
  readonly commitMs?: number;
}

/**
 * What `simulate` (simulate.ts) is given: `simulate({ nodes: 100, seed: 7, seconds: 300, workload })`. It is
 * synchronous, reads no clock but for `wallMs`, and gives the same result and hash for the same options.
 *
 * It throws a `SimulationError` as soon as a checker (checks.ts) finds something wrong; the message ends with
 * the line that replays it.
 */
export interface SimulationOptions {
  /** How many, all alike, or each with its shape. */
  readonly nodes: number | readonly MachineShape[];
  readonly seed: number;
  /** The run ends after this many seconds, or when the workload is done and `untilDone` is set. */
  readonly seconds: number;
  readonly untilDone?: boolean;
  readonly workload?: Workload;
  /** `balance` unless said. */
  readonly policy?: PolicyName;
  readonly policyConfig?: Partial<PolicyConfig>;
  readonly network?: NetworkOptions;
  readonly faults?: readonly Fault[];
  readonly chaos?: Chaos;
  readonly migration?: MigrationModel;
  /**
   * Time between gossip rounds and between samples in ms, 200 and 250 unless said; in a quiet cluster samples
   * are taken once a second.
   */
  readonly gossipEveryMs?: number;
  readonly sampleEveryMs?: number;
  /** SWIM is run; true unless said. Without it every node is alive for all. */
  readonly membership?: boolean;
  /** Largest deviation of a node's clock, in parts per million; 200 unless said. */
  readonly driftPpm?: number;
  /** Births before this time count for no slowdown; 0 unless said. */
  readonly warmUpSeconds?: number;
  /** Said in the replay line of a failure instead of what can be told from these options. */
  readonly replay?: string;
  /** Told every line of the trace but gossip and probes, for people. */
  readonly trace?: (line: string) => void;
  /** Called every so many ms with a view of the cluster. */
  readonly watch?: { readonly everyMs: number; readonly observe: (view: ClusterWatch) => void };
}

export interface ClusterWatch {
  readonly nowMs: number;
  /** Runnable threads by node; index 0 is node 1. */
  runnable(): number[];
  /** Processes by node. */
  processes(): number[];
}

/** A process that has ended. */
export interface ExitRecord {
  readonly pid: number;
  readonly home: number;
  readonly startedMs: number;
  readonly endedMs: number;
  readonly cpuSeconds: number;
  readonly threads: number;
  readonly migrations: number;
  readonly downtimeMs: number;
  /** Time it took, over what it would have taken alone on a CPU of speed 1. */
  readonly slowdown: number;
}

export interface MigrationRecord {
  readonly atMs: number;
  readonly pid: number;
  readonly source: number;
  readonly target: number;
  readonly outcome: 'moved' | 'failed' | 'refused';
  readonly downtimeMs: number;
  /** Since it came to the source by a move; Infinity when it was born there. */
  readonly residencyMs: number;
  /** It goes back to where it last came from. */
  readonly isReturn: boolean;
  readonly reason: string;
}

/** What became known of one crash. Infinity: not in this run. */
export interface Detection {
  readonly node: number;
  readonly atMs: number;
  /**
   * After the crash, in ms: first suspected by anybody, first declared dead by anybody, known dead to all.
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
   * Of these, ended because their home and their host heard nothing of each other for a minute though neither
   * was lost.
   */
  abandoned: number;
  gossips: number;
  probes: number;
  messagesLost: number;
  /** Bytes that all nodes sent, estimated as docs/scheduling.md says. */
  bytes: number;
  reserves: number;
  denied: number;
  steals: number;
  migrations: number;
  /** Processes that are frozen at the end: on their way, or waiting for somebody who is down. */
  frozenAtEnd: number;
  failedMigrations: number;
  downtimeMs: number;
  suspicions: number;
  /** Nodes suspected, and declared dead, by anybody while they were up. */
  falseSuspicions: number;
  falseDeaths: number;
  crashes: number;
  /** Most entries on a board, rumours waiting, and open streams that any node ever had. */
  maxTableSize: number;
  maxRumors: number;
  maxStreams: number;
}

export interface Result {
  readonly seed: number;
  readonly nodes: number;
  /** Virtual seconds that passed. */
  readonly seconds: number;
  readonly hash: string;
  readonly wallMs: number;
  readonly counters: Readonly<Counters>;
  readonly ended: readonly ExitRecord[];
  /** Processes born that have not ended: censored. */
  readonly unfinished: number;
  readonly migrations: readonly MigrationRecord[];
  /**
   * True age of the news a decision was made by, in ms, at every decision to move, to reserve or to steal.
   */
  readonly reportAgesMs: readonly number[];
  readonly detections: readonly Detection[];
  /** When the last process ended, in s; 0 when none did. */
  readonly makespanSeconds: number;
  /** max(total work / total speed, longest process / fastest CPU), in s, over all arrivals. */
  readonly boundSeconds: number;
}
