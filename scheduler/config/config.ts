// Settings and defaults of the scheduler that runs in every agent. Loads are measured in runnable threads. A
// "process" is a whole process tree, and a "placement" is the choice of a node for a new program. A comment
// that starts with a policy name describes a setting of that policy. tunables.ts lists the settings that
// administrators can change. See docs/design/scheduler.md.
import type { NodeSwitches } from './node-switches';

/** The load-balancing policies, described in docs/design/scheduler.md. */
export const POLICY_NAMES = ['balance', 'mosix', 'round-robin', 'none'] as const;
export type PolicyName = (typeof POLICY_NAMES)[number];

export interface PolicyConfig {
  /**
   * Number of runnable threads above the CPU count at which a node starts to shed load:
   *
   *   overloaded = runnable >= cpus + excessRunnable
   *
   * With one CPU, the default equals MOSIX's threshold of 1.5 processes. A smaller value reacts to noise, and
   * a larger value leaves threads waiting while other nodes are idle.
   */
  readonly excessRunnable: number;
  /**
   * Factor by which another node's speed must exceed this node's speed to count as faster. The `mosix` policy
   * also multiplies a process's demand by this factor when it evaluates a target, so that a near tie causes
   * no migration. A larger value means fewer migrations and more imbalance. The default is Kerrighed's 130%.
   */
  readonly stabilityMargin: number;
  /**
   * `balance`: number of runnable threads added to a target's load before the comparison. The margin covers
   * the difference that background daemons cause between two equally loaded nodes. A smaller value lets noise
   * trigger migrations, and a larger value ignores real differences. The same margin applies to the test of
   * whether a node has a free CPU.
   */
  readonly noiseRunnable: number;
  /**
   * Targets whose loads differ by at most this many runnable threads count as equal, and one of them is
   * chosen at random. A smaller value makes more sources pick the same target, and a larger value accepts
   * busier targets.
   */
  readonly nearTieRunnable: number;
  /**
   * `mosix` and `round-robin`: minimum time between two migration decisions, in ms. The effect of one
   * migration must show in the load before the next decision. A larger value spreads load more slowly. The
   * default is Kerrighed's 2 s.
   */
  readonly minIntervalMs: number;
  /**
   * `mosix`: replaces `minIntervalMs` when this node's stretch (slowdown) is at least `urgentRatio` times the
   * stretch expected on the target. Without the shorter interval, spreading 60 processes would take two
   * minutes.
   */
  readonly urgentIntervalMs: number;
  readonly urgentRatio: number;
  /**
   * Maximum age of a load report for its node to be a target, in ms. The default is ten gossip intervals; a
   * node that is silent for that long is down or busy. A larger value bases decisions on staler loads, and a
   * smaller value leaves fewer targets.
   */
  readonly maxReportAgeMs: number;
  /**
   * Minimum time that a process stays on a node after a migration, in ms, so that the migration has time to
   * pay off. Used by `mosix`, `round-robin` and memory ushering. Load shedding under `balance` uses
   * `residencyFactor` instead.
   */
  readonly minResidencyMs: number;
  /**
   * `balance`: after a recent placement, a migration must save this many times its cost:
   *
   *   time saved > costFactor * cost
   *
   * A migrated process occupies a CPU that a new program could have used with no copying. A larger value
   * leaves more free CPUs to new programs, and keeps running processes on overloaded nodes for longer.
   */
  readonly costFactor: number;
  /**
   * `balance`: how long `costFactor` applies after a placement request from a local launcher or another node,
   * in ms. Outside this window the factor is 1.
   */
  readonly placementWindowMs: number;
  /**
   * `balance`: multiplier for the minimum time that a process stays on a node after migration number m:
   *
   *   residency = min(maxResidencyMs, residencyFactor * cost * 2^(m-1))
   *
   * A larger value means fewer repeated migrations, and slower correction of a poor choice.
   */
  readonly residencyFactor: number;
  /**
   * `balance`: upper bound of the residency, in ms. After this time on one node, a process may migrate again
   * regardless of its earlier migrations.
   */
  readonly maxResidencyMs: number;
  /**
   * `balance`: exponent of the Pareto distribution of process lifetimes:
   *
   *   remaining CPU time = used CPU time * (2^(1 / lifetimeExponent) - 1)
   *
   * With 1, the value measured by Harchol-Balter and Downey, a process is expected to use as much CPU time
   * again as it has used so far. A larger value predicts shorter lives, and so causes fewer migrations.
   */
  readonly lifetimeExponent: number;
  /**
   * Minimum time on this node before a process may migrate for load balancing, in ms. Most processes exit
   * within their first second, so a smaller value wastes migrations. A larger value delays the spreading of a
   * burst.
   */
  readonly minAgeMs: number;
  /**
   * Fraction of its fair CPU share that a process must use to be worth migrating. The threshold excludes
   * processes such as idle shells, whose departure would not reduce the load.
   */
  readonly minFairShare: number;
  /**
   * Free memory that a target needs, as a multiple of the process's resident size. The excess covers page
   * tables and the CRIU images in transit.
   */
  readonly memoryMargin: number;
  /**
   * Fraction of total memory to keep free. A node with less free memory than this reserve is short of memory:
   *
   *   reserve = max(total * minFreeShare, min(minFreeBytes, total / 4))
   *
   * A larger reserve sends processes away sooner and leaves less memory for guests.
   */
  readonly minFreeShare: number;
  /** Number of bytes to keep free, capped at a quarter of total memory. See the formula at `minFreeShare`. */
  readonly minFreeBytes: number;
  /**
   * Memory pressure above which a node is short of memory, even if memory is free. The value is the
   * percentage of the last ten seconds in which some thread waited for memory (PSI `some avg10`).
   */
  readonly maxMemoryPressure: number;
  /**
   * A node with an interactive user counts as this many times slower. A larger value keeps more work off
   * workstations that are in use, and 1 ignores interactive users.
   */
  readonly interactiveFactor: number;
  /**
   * Limits the number of processes or targets that a policy or memory ushering tries in one decision. This
   * bounds the work and is not meant for tuning.
   */
  readonly maxCandidates: number;
  /**
   * Maximum number of concurrent migrations from this node. Two large migrations saturate a network, but a
   * small migration mostly waits for other nodes. A larger value spreads load faster and lengthens each
   * process's downtime. Load shedding under `mosix` and `round-robin` uses a limit of 1.
   */
  readonly maxOutbound: number;
  /**
   * Maximum number of reserved or running migrations to this node. Further migration reservations are
   * refused.
   */
  readonly maxInbound: number;
  /**
   * How long a target keeps reserved capacity for a process that has not started to arrive, in ms. A larger
   * value blocks the capacity for longer when the source fails.
   */
  readonly reservationMs: number;
  /**
   * Time after which a node that has not replied to a request counts as unreachable, in ms. This is a
   * fallback; the agent's RPC timeout is shorter.
   */
  readonly replyTimeoutMs: number;
  /** Maximum number of nodes tried in succession for one migration. */
  readonly migrationAttempts: number;
  /**
   * Maximum number of nodes tried for one placement before the program starts locally. Each attempt delays
   * the start.
   */
  readonly placementAttempts: number;
  /**
   * Interval between an idle node's work-stealing requests, in ms. The interval doubles with consecutive
   * refusals, up to `maxPullIntervalMs`. A smaller value finds work sooner and sends more requests.
   */
  readonly pullIntervalMs: number;
  readonly maxPullIntervalMs: number;
  /** Minimum time since the last decision before incoming gossip triggers a new decision, in ms. */
  readonly minDecisionIntervalMs: number;
  /**
   * Time after which an unfinished migration counts as failed, in ms. The timeout keeps a lost result from
   * blocking load balancing forever.
   */
  readonly migrationTimeoutMs: number;
  /**
   * Time after a process arrives until the target's load reports include the process, in ms. The delay exists
   * because load is an average over one sample period.
   */
  readonly settleMs: number;
  /**
   * Backoff after a refused or failed migration, in ms. The backoff doubles with each consecutive failure, up
   * to `maxBackoffMs`. Smaller values retry sooner and waste more attempts on a lasting problem.
   */
  readonly initialBackoffMs: number;
  readonly maxBackoffMs: number;
  /**
   * Whether a target's load is evaluated with the arriving process and `noiseRunnable` added. This flag and
   * the next three each enable one part of `balance`, so that the simulator can measure the part's benefit.
   */
  readonly strictHysteresis: boolean;
  /** Whether to reserve capacity on the target before a migration or a remote launch. */
  readonly reserve: boolean;
  /** Whether to enforce the residency after a migration (see `residencyFactor`). */
  readonly backoff: boolean;
  /** Whether idle nodes request work from loaded nodes (work stealing). */
  readonly pull: boolean;
}

export interface GossipConfig {
  /**
   * Number of peers contacted per gossip round. Each peer replies, so load reports flow both ways. With a
   * fanout of 1, a report reaches all N nodes in about log N rounds. Traffic grows in proportion to the
   * fanout.
   */
  readonly fanout: number;
  /**
   * Maximum number of load reports in one message. A larger value spreads reports faster and causes more
   * traffic.
   */
  readonly windowSize: number;
  /**
   * Maximum number of reports in the load table. 64 entries cover a cluster of up to 63 nodes. In a larger
   * cluster, the table keeps only the freshest reports.
   */
  readonly tableSize: number;
  /**
   * A node that gains or loses its last free CPU immediately notifies `urgentFanout` peers, at most once per
   * `urgentSpacingMs`. Each message holds only `urgentWindow` reports, because a node that is looking for a
   * free CPU needs little other information.
   */
  readonly urgentFanout: number;
  readonly urgentWindow: number;
  readonly urgentSpacingMs: number;
  /**
   * Age at which a report is dropped from the load table, in ms. This also limits how long a node's old
   * reports can hide its new reports after the node's clock was set back.
   */
  readonly entryTtlMs: number;
}

export interface SchedulerConfig {
  readonly nodeId: number;
  readonly nodeName: string;
  /**
   * Must increase at each start of this node's agent, so that new load reports replace those of the previous
   * run.
   */
  readonly bootEpoch: number;
  /** Whether load balancing is initially on. The `balance` event changes this. */
  readonly balance: boolean;
  /** The initial policy. The `configure` event changes this. */
  readonly policyName: PolicyName;
  readonly policy: PolicyConfig;
  readonly gossip: GossipConfig;
  /** The initial switches (node-switches.ts), all off if omitted. The `configure` event changes them. */
  readonly switches?: NodeSwitches;
}

export const DEFAULT_POLICY: PolicyConfig = {
  excessRunnable: 0.5,
  stabilityMargin: 1.3,
  noiseRunnable: 0.25,
  nearTieRunnable: 0.5,
  minIntervalMs: 2_000,
  urgentIntervalMs: 250,
  urgentRatio: 2,
  maxReportAgeMs: 2_000,
  minResidencyMs: 10_000,
  costFactor: 8,
  placementWindowMs: 30_000,
  residencyFactor: 32,
  maxResidencyMs: 300_000,
  lifetimeExponent: 1,
  minAgeMs: 1_000,
  minFairShare: 0.25,
  memoryMargin: 1.1,
  minFreeShare: 0.05,
  minFreeBytes: 256 << 20,
  maxMemoryPressure: 10,
  interactiveFactor: 1.5,
  maxCandidates: 8,
  maxOutbound: 4,
  maxInbound: 2,
  reservationMs: 5_000,
  replyTimeoutMs: 2_000,
  migrationAttempts: 3,
  placementAttempts: 5,
  pullIntervalMs: 500,
  maxPullIntervalMs: 4_000,
  minDecisionIntervalMs: 500,
  migrationTimeoutMs: 120_000,
  settleMs: 1_000,
  initialBackoffMs: 5_000,
  maxBackoffMs: 160_000,
  strictHysteresis: true,
  reserve: true,
  backoff: true,
  pull: true,
};

export const DEFAULT_GOSSIP: GossipConfig = {
  fanout: 1,
  windowSize: 31,
  tableSize: 64,
  urgentFanout: 12,
  urgentWindow: 4,
  urgentSpacingMs: 100,
  entryTtlMs: 60_000,
};

/**
 * The settings of a real agent, whose table has space for every node. The queue needs the report of a node on
 * which a job has just ended, however large the cluster is.
 */
export const AGENT_GOSSIP: GossipConfig = { ...DEFAULT_GOSSIP, tableSize: 256 };
