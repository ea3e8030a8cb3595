// The scheduler's constants, each with its reason.
import type { NodeSwitches } from './node-switches';

/** How processes are spread: docs/scheduling.md. */
export const POLICY_NAMES = ['balance', 'mosix', 'round-robin', 'none'] as const;
export type PolicyName = (typeof POLICY_NAMES)[number];

export interface PolicyConfig {
  /**
   * How far above its CPUs a node's runnable tasks must be before it sheds. With one CPU this is MOSIX's 1.5
   * processes.
   */
  readonly excessRunnable: number;
  /**
   * mosix: a target is judged as if this many processes came, so that a near tie moves nothing. All: how much
   * faster a node must be to count as faster. Kerrighed's 130 %.
   */
  readonly stabilityMargin: number;
  /**
   * balance: a target is judged as if it had this many runnable tasks more: what daemons make the figures of
   * two equal nodes differ by.
   */
  readonly noiseRunnable: number;
  /**
   * Targets that differ by no more than this many runnable tasks are equals, of which one is chosen at
   * random.
   */
  readonly nearTieRunnable: number;
  /**
   * mosix: least time between two decisions to move, in ms: the effect of one must show before the next.
   * Kerrighed's 2 s.
   */
  readonly minIntervalMs: number;
  /**
   * mosix: where a node is stretched at least `urgentRatio` times as much as the target would be this
   * interval counts instead, in ms: sixty processes shall not wait two minutes for each other.
   */
  readonly urgentIntervalMs: number;
  readonly urgentRatio: number;
  /**
   * News older than this, in ms, makes a node no target: ten times the gossip interval, by when it is gone,
   * or busy.
   */
  readonly maxReportAgeMs: number;
  /** mosix: a process that was moved stays at least this long, in ms: a move must have time to pay. */
  readonly minResidencyMs: number;
  /**
   * balance: where births are placed a move must save so many times its cost, for it holds a CPU that
   * programs born meanwhile would have had for nothing.
   */
  readonly costFactor: number;
  /**
   * balance: births are placed here when one was asked for, by a launcher or another node, no longer ago than
   * this, in ms.
   */
  readonly placementWindowMs: number;
  /**
   * balance: a process that was moved m times stays at least this many times 2^(m-1) as long as its move cost
   * it.
   */
  readonly residencyFactor: number;
  /** balance: but never longer than this, in ms: then its past moves are forgotten. */
  readonly maxResidencyMs: number;
  /**
   * balance: exponent of the Pareto law of lifetimes. 1: what a process has used is what it is expected to
   * use still (Harchol-Balter and Downey).
   */
  readonly lifetimeExponent: number;
  /** Younger processes are left alone, in ms: most of them end within their first second. */
  readonly minAgeMs: number;
  /**
   * A process must use this part of a fair share of a CPU to be worth moving; an idle shell is not a load.
   */
  readonly minFairShare: number;
  /**
   * Memory a target must have free, in units of the process's own: page tables and the images on their way.
   */
  readonly memoryMargin: number;
  /**
   * Memory is short with less than this part of it free, or less than so many bytes, whichever is more ...
   */
  readonly minFreeShare: number;
  readonly minFreeBytes: number;
  /**
   * ... or when tasks waited for memory for more than this part of the last ten seconds, in percent (PSI).
   */
  readonly maxMemoryPressure: number;
  /** A node where a person sits counts as this many times slower than it is; 1: people are no reason. */
  readonly interactiveFactor: number;
  /** How many candidates or targets are tried in one decision. A bound on work, not a tuning knob. */
  readonly maxCandidates: number;
  /**
   * Moves out of a node, and moves into it, under way at once. Two fill a network, but most of a small
   * process's move is spent waiting for others. mosix: one out.
   */
  readonly maxOutbound: number;
  readonly maxInbound: number;
  /** How long a reservation is held for who asked for it, in ms. */
  readonly reservationMs: number;
  /**
   * A node that has not answered by then, in ms, is taken for unreachable. The agent's own limit is shorter.
   */
  readonly replyTimeoutMs: number;
  /** Nodes asked in a row for one move, and for one birth. */
  readonly migrationAttempts: number;
  readonly placementAttempts: number;
  /** An idle node asks for work this often, in ms; twice as long after each refusal, up to the longer one. */
  readonly pullIntervalMs: number;
  readonly maxPullIntervalMs: number;
  /** News alone makes a node decide anew at most this often, in ms. */
  readonly minDecisionIntervalMs: number;
  /**
   * A move that has not finished by then, in ms, is taken for failed: a lost report must not stop balancing.
   */
  readonly migrationTimeoutMs: number;
  /**
   * How long after an arrival, in ms, a target's load shows it: its load is an average over one sample
   * period.
   */
  readonly settleMs: number;
  /** First and longest pause after a refused move, in ms; it doubles from one to the other. */
  readonly initialBackoffMs: number;
  readonly maxBackoffMs: number;
  /**
   * Parts of `balance` that can be taken out, to measure what they are worth: a target judged with the
   * process there; targets asked first; residency; pulls.
   */
  readonly strictHysteresis: boolean;
  readonly reserve: boolean;
  readonly backoff: boolean;
  readonly pull: boolean;
}

export interface GossipConfig {
  /**
   * Peers told at each gossip tick; each answers, so news flows both ways. One reaches all in log N rounds.
   */
  readonly fanout: number;
  /**
   * Entries in one message. Some 30 keep the freshest candidates under 3 rounds old in a cluster of any size,
   * and 31 a node's traffic under 10 KB/s.
   */
  readonly windowSize: number;
  /** Entries remembered. 64 holds every node of the largest cluster the PID layout allows. */
  readonly tableSize: number;
  /**
   * A node that becomes idle or busy tells so many peers at once, in messages of so many entries, no more
   * often than this, in ms. Who looks for an idle node wants hardly any other news.
   */
  readonly urgentFanout: number;
  readonly urgentWindow: number;
  readonly urgentSpacingMs: number;
  /**
   * Older entries are dropped, in ms: also how long news from before a node's clock was set back can linger.
   */
  readonly entryTtlMs: number;
}

export interface SchedulerConfig {
  readonly nodeId: number;
  readonly nodeName: string;
  /** Must be larger at each start of this node's agent, so that its new news replaces its old. */
  readonly bootEpoch: number;
  /** Whether processes are moved from the start; the `balance` event changes it. */
  readonly balance: boolean;
  /** The policy from the start; the `configure` event changes it. */
  readonly policyName: PolicyName;
  readonly policy: PolicyConfig;
  readonly gossip: GossipConfig;
  /** From the start; the `configure` event changes them. None: all are off. */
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
