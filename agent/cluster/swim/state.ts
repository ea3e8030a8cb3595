// The state of one node's SWIM failure detector. The state is immutable, and successive states share their
// unchanged parts.
import type { MembershipConfig } from './config';
import type { MemberStatus, MemberUpdate } from './messages';
import { createMemberBase, memberAt, withMember, type MemberBase, type MemberTable } from './member-table';
import { comparePrecedence } from './precedence';
import { newRumor, type Rumor } from './rumors';
import type { RingSuccessor } from './probe-ring';

/** The identity that a node announces to other nodes. */
export interface Identity {
  readonly nodeId: number;
  /** A positive number that increases at each start of the agent, such as the Unix time in seconds. */
  readonly bootEpoch: number;
  readonly bootId: string;
}

/** A ping that this node has sent and that has no ack yet. Times are in ms on the clock of `now`. */
export interface Probe {
  readonly seq: number;
  readonly target: number;
  /** The target's entry in the member table when the ping was sent. */
  readonly entry: MemberUpdate | undefined;
  /** When to resend the ping in case the first was lost. Infinity after the resend. */
  readonly resendAtMs: number;
  /** When to request indirect probes. Infinity after that step, even if no helper was available. */
  readonly indirectAtMs: number;
  /** When the probe counts as failed. */
  readonly failsAtMs: number;
  readonly helpers: readonly number[];
  /** The `helpers` (nodes asked for an indirect probe) that cannot reach the target either. */
  readonly nacks: readonly number[];
}

/** An indirect probe: a ping that this node has sent on another node's behalf. */
export interface Relay {
  /** Sequence number of this node's ping to the target. */
  readonly seq: number;
  readonly target: number;
  readonly requester: number;
  readonly requesterSeq: number;
  /** When to send a nack to the requester. Infinity after the nack is sent. */
  readonly nackAtMs: number;
  /** When an ack becomes useless to the requester. */
  readonly expiresAtMs: number;
}

/** A node that will be declared dead unless it refutes the suspicion in time. */
export interface Suspicion {
  readonly nodeId: number;
  readonly sinceMs: number;
  /** When the node is declared dead. Each confirmation moves this deadline earlier. */
  readonly deadAtMs: number;
  /** The nodes that suspect this member, including the first. */
  readonly suspectedBy: readonly number[];
  /** Whether the last ping before the deadline has been sent. */
  readonly finalPingSent: boolean;
}

export interface MembershipState {
  readonly config: MembershipConfig;
  readonly selfId: number;
  /** Whether this node has announced that it is leaving. */
  readonly leaving: boolean;
  /** The latest update about every known node, including this node. */
  readonly table: MemberTable;
  /**
   * The configured nodes, as listed by the last `known` input event (messages.ts). Unless
   * `acceptUnknownNodes` is set, only these can be added to the table.
   */
  readonly configured: ReadonlySet<number>;
  /** Nodes to which a gossip stream is open. Empty if the caller sends no `peers` events (messages.ts). */
  readonly peers: readonly number[];
  readonly suspicions: readonly Suspicion[];
  readonly rumors: readonly Rumor[];
  readonly probes: readonly Probe[];
  readonly relays: readonly Relay[];
  /** Per-peer probe schedules, used only in small clusters (see small-cluster.ts). */
  readonly probeSchedules: readonly ProbeSchedule[];
  /** The last `seq` used. */
  readonly seq: number;
  /** Lifeguard's local health score, from 0 (healthy) to `maxHealthScore`. */
  readonly healthScore: number;
  /** Position in the random probe order. Undefined before first use, and replaced when the table grows. */
  readonly round: ProbeRound | undefined;
  /** The node that receives every second probe (see probe-ring.ts). Undefined before first use. */
  readonly ringSuccessor: RingSuccessor | undefined;
  /** Whether the latest probe was the ring successor's turn. */
  readonly probedSuccessorLast: boolean;
  readonly probeAtMs: number;
  readonly deadProbeAtMs: number;
  readonly gossipAtMs: number;
  readonly syncAtMs: number;
  /**
   * Whether this node has received a peer's full state since startup, or was already in the initial table.
   */
  readonly joined: boolean;
  /** When the next step is due. */
  readonly dueMs: number;
}

/**
 * A random permutation of the table's positions that needs no array: `position = (offset + index * stride) %
 * size`, where `stride` and `size` are coprime.
 */
export interface ProbeRound {
  readonly size: number;
  readonly offset: number;
  readonly stride: number;
  readonly index: number;
}

/**
 * Creates the initial state of a failure detector.
 *
 * @param now the time in ms on a monotonic clock
 * @param base members that are known from the start; many simulated nodes can share one base
 */
export function createMembership(
  config: MembershipConfig,
  self: Identity,
  now: number,
  base: MemberBase = createMemberBase([]),
): MembershipState {
  const selfState: MemberUpdate = { ...self, status: 'alive', incarnation: 0, by: self.nodeId };
  const current = memberAt(base, self.nodeId);
  // A node that the base already describes correctly does not announce itself. Ten thousand simultaneous
  // announcements would crowd each other out.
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

/** Returns a node's status, or undefined if the node is unknown. */
export function statusOf(state: MembershipState, nodeId: number): MemberStatus | undefined {
  return memberAt(state.table, nodeId)?.status;
}

/** Returns this node's own entry in the member table. */
export function selfUpdate(state: MembershipState): MemberUpdate {
  const selfState = memberAt(state.table, state.selfId);
  if (selfState === undefined)
    throw new Error(`node ${state.selfId} is missing from its own membership table`);
  return selfState;
}

/** Returns whether this node has reason to distrust its own timing (Lifeguard's health score is above 0). */
export function isDegraded(state: MembershipState): boolean {
  return state.healthScore > 0;
}

/** The probe schedule of one peer in a small cluster. */
export interface ProbeSchedule {
  readonly nodeId: number;
  /** When to probe the peer next, in ms on the clock of `now`. */
  readonly dueMs: number;
  /** Whether the peer acked the latest probe. */
  readonly answered: boolean;
}
