// What one node's failure detector remembers, as one immutable value made of small pieces that steps share.
import type { MembershipConfig } from './config';
import type { MemberStatus, MemberUpdate } from './messages';
import { createMemberBase, memberAt, withMember, type MemberBase, type MemberTable } from './member-table';
import { comparePrecedence } from './precedence';
import { newRumor, type Rumor } from './rumors';
import type { RingSuccessor } from './probe-ring';

/** Who a node is, as it tells others. */
export interface Identity {
  readonly nodeId: number;
  /** Larger at each start of the agent, such as the time of day in ms; above 0. */
  readonly bootEpoch: number;
  readonly bootId: string;
}

/** A ping of our own that has not been answered. Times in ms of `now`. */
export interface Probe {
  readonly seq: number;
  readonly target: number;
  /** When the same ping is sent once more, for the first may be lost; Infinity once it was. */
  readonly resendAtMs: number;
  /** When others are asked to help; Infinity once they were, or where nobody can be. */
  readonly indirectAtMs: number;
  /** When it has failed. */
  readonly failsAtMs: number;
  readonly helpers: readonly number[];
  /** Which of the helpers said that it keeps silent to them too. */
  readonly nacks: readonly number[];
}

/** A ping sent for somebody else. */
export interface Relay {
  /** Of our ping to the target. */
  readonly seq: number;
  readonly target: number;
  readonly requester: number;
  readonly requesterSeq: number;
  /** When the asker is told that the target keeps silent; Infinity once it was. */
  readonly nackAtMs: number;
  /** When an answer is of no use any more. */
  readonly expiresAtMs: number;
}

/** A node we take for dead unless it objects in time. */
export interface Suspicion {
  readonly nodeId: number;
  readonly sinceMs: number;
  /** When it is declared dead; nearer with each node that confirms it. */
  readonly deadAtMs: number;
  /** Nodes that suspect it, the first included. */
  readonly suspectedBy: readonly number[];
  /** Whether it was asked a last time. */
  readonly finalPingSent: boolean;
}

export interface MembershipState {
  readonly config: MembershipConfig;
  readonly selfId: number;
  /** Whether we said goodbye. */
  readonly leaving: boolean;
  /** Nodes this one may be told of by others, where strangers are not accepted. Undefined: not told yet. */
  readonly table: MemberTable;
  readonly configured: ReadonlySet<number>;
  /** Nodes with an open stream; empty when the caller does not say. */
  readonly peers: readonly number[];
  readonly suspicions: readonly Suspicion[];
  readonly rumors: readonly Rumor[];
  readonly probes: readonly Probe[];
  readonly relays: readonly Relay[];
  /** Of few others: when each is asked next (checks.ts). */
  readonly probeSchedules: readonly ProbeSchedule[];
  /** The last `seq` used. */
  readonly seq: number;
  /** Lifeguard's score of our own health: 0 is well, `maxHealthScore` worst. */
  readonly healthScore: number;
  /** Where in the round of probes we are; undefined before the first tick, and after nodes came. */
  readonly round: ProbeRound | undefined;
  /** The node that is asked every other time; undefined before the first. */
  readonly ringSuccessor: RingSuccessor | undefined;
  /** Whether it was asked last. */
  readonly probedSuccessorLast: boolean;
  readonly probeAtMs: number;
  readonly deadProbeAtMs: number;
  readonly gossipAtMs: number;
  readonly syncAtMs: number;
  /** Whether an exchange of everything was answered since the start. */
  readonly joined: boolean;
  /** When the next step is due. */
  readonly dueMs: number;
}

/**
 * A random order of all positions of the table without storing it: position = (offset + turn * stride) %
 * size.
 */
export interface ProbeRound {
  readonly size: number;
  readonly offset: number;
  readonly stride: number;
  readonly index: number;
}

/**
 * A detector that has heard nothing yet, at `now` (ms of a monotonic clock). With a `base` the cluster is
 * known from the start, shared with every other node that is given the same value.
 */
export function createMembership(
  config: MembershipConfig,
  self: Identity,
  now: number,
  base: MemberBase = createMemberBase([]),
): MembershipState {
  const selfState: MemberUpdate = { ...self, status: 'alive', generation: 0, by: self.nodeId };
  const current = memberAt(base, self.nodeId);
  // Who is in the base as it is needs no announcement: ten thousand of them at once would drown each other.
  const needsAnnouncement =
    current === undefined || current.bootId !== self.bootId || comparePrecedence(current, selfState) !== 0;
  return {
    config,
    selfId: self.nodeId,
    leaving: false,
    table: needsAnnouncement ? withMember(base, selfState) : base,
    configured: new Set(),
    peers: [],
    suspicions: [],
    rumors: needsAnnouncement ? [newRumor(selfState)] : [],
    probes: [],
    relays: [],
    probeSchedules: [],
    seq: 0,
    healthScore: 0,
    round: undefined,
    ringSuccessor: undefined,
    probedSuccessorLast: false,
    probeAtMs: -Infinity,
    deadProbeAtMs: -Infinity,
    gossipAtMs: now,
    syncAtMs: -Infinity,
    joined: !needsAnnouncement,
    dueMs: now,
  };
}

/** What is believed of a node; undefined when nobody has spoken of it. */
export function statusOf(state: MembershipState, nodeId: number): MemberStatus | undefined {
  return memberAt(state.table, nodeId)?.status;
}

/** Our own entry: what we say of ourselves. */
export function selfUpdate(state: MembershipState): MemberUpdate {
  const selfState = memberAt(state.table, state.selfId);
  if (selfState === undefined)
    throw new Error(`node ${state.selfId} is missing from its own membership table`);
  return selfState;
}

/** Whether this node has reason to mistrust its own timing (Lifeguard's score is above 0). */
export function isDegraded(state: MembershipState): boolean {
  return state.healthScore > 0;
}

/** What is known of the way to another node and back. */
export interface ProbeSchedule {
  readonly nodeId: number;
  /** When it is asked next, in ms of `now`. */
  readonly dueMs: number;
  /** Whether it answered when we asked last. */
  readonly answered: boolean;
}
