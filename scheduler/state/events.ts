// The scheduler's input: events that the agent delivers. decisions.ts defines the scheduler's output.
import type { RefusalKind } from '../../proto/errors';
import type { Admission, LoadUpdates, WireEntry } from '../load-exchange/types';
import type { NodeSwitches } from '../config/node-switches';
import type { PolicyConfig, PolicyName } from '../config/config';
import type { MemberStatus } from '../../proto/member-status';
import type { PlacementSpec, ResourceRequest, IdleNodeReport } from './requests';
import type { NodeSample, ProcessSample } from '../load/samples';

/**
 * New measurements of this node and its processes, sent at least about once a second. A sample may trigger
 * migrations or work stealing.
 */
export interface SampleEvent {
  readonly kind: 'sample';
  readonly node: NodeSample;
  readonly processes: readonly ProcessSample[];
}

/**
 * Triggers a gossip round, every 200 to 1000 ms. A shorter interval gives fresher load reports and better
 * decisions.
 */
export interface GossipDueEvent {
  readonly kind: 'gossip-due';
  /**
   * The recipients, chosen at random if omitted. The agent can name peers that it is writing to anyway,
   * because gossip to those peers costs little extra.
   */
  readonly to?: readonly number[] | undefined;
}

/** Load reports from a peer. With `wantsReply`, the peer expects this node's reports in return. */
export interface GossipEvent {
  readonly kind: 'gossip';
  readonly from: number;
  readonly entries: LoadUpdates;
  readonly wantsReply: boolean;
}

/**
 * The failure detector's status of all other nodes. Only live members receive processes, and a node that is
 * not listed is not a member.
 */
export interface MembersEvent {
  readonly kind: 'members';
  readonly members: readonly { readonly nodeId: number; readonly status: MemberStatus }[];
}

/** The failure detector has changed the status of one node. */
export interface MemberEvent {
  readonly kind: 'member';
  readonly nodeId: number;
  readonly status: MemberStatus;
}

/**
 * The nodes with an open gossip stream. From now on, the scheduler picks gossip recipients only among these
 * nodes. Before the first such event, the scheduler picks among all members.
 */
export interface PeersEvent {
  readonly kind: 'peers';
  readonly nodeIds: readonly number[];
}

/**
 * The local failure detector has started or stopped rating this node as slow (Lifeguard's health score). The
 * flag is published in the load report.
 */
export interface DegradedEvent {
  readonly kind: 'degraded';
  readonly degraded: boolean;
}

/** A probe of the failure detector between this node and another node has taken `ms`. */
export interface RoundTripEvent {
  readonly kind: 'round-trip';
  readonly nodeId: number;
  readonly ms: number;
}

/** A migration from this node has started that the scheduler did not decide, such as a manual migration. */
export interface MigrationStartedEvent {
  readonly kind: 'migration-started';
  readonly pid: number;
  readonly target: number;
}

/** A migration from this node has ended, whether or not the scheduler decided it. */
export interface MigrationFinishedEvent {
  readonly kind: 'migration-finished';
  readonly pid: number;
  readonly target: number;
  readonly ok: boolean;
  /**
   * Why the migration failed. `unreachable` puts the target into backoff. `busy` and `no-room` put both the
   * target and the process into backoff, and all other kinds only the process.
   */
  readonly refusalKind?: RefusalKind | undefined;
  /**
   * The load reported by a target that refused because it was overloaded (the refusal's `runnable` fact).
   * Such a refusal causes no backoff.
   */
  readonly targetRunnable?: number | undefined;
}

/**
 * A process has started to arrive on this node. The event lets other nodes see the load before the process
 * runs. It consumes the reservation for this PID, or else the reservation that the event names.
 */
export interface ArrivingEvent {
  readonly kind: 'arriving';
  readonly pid: number;
  readonly reservation?: { readonly from: number; readonly id: number } | undefined;
}

/**
 * An arriving process now runs on this node (`ok`), or will not arrive. If this event is missing, samples or
 * a timeout end the arrival.
 */
export interface ArrivedEvent {
  readonly kind: 'arrived';
  readonly pid: number;
  readonly ok: boolean;
}

/**
 * A process on this node has exited, and the agent noticed before the next sample. The node can then request
 * work and announce a free CPU up to one sample period earlier.
 */
export interface ExitedEvent {
  readonly kind: 'ended';
  readonly pid: number;
}

/** Turns load balancing on or off for the processes on this node. */
export interface BalanceEvent {
  readonly kind: 'balance';
  readonly on: boolean;
}

/** This node's CRIU has become usable or unusable. */
export interface CriuEvent {
  readonly kind: 'criu';
  readonly hasCriu: boolean;
}

/** This node has started or stopped draining. */
export interface AdmissionEvent {
  readonly kind: 'admission';
  readonly admission: Admission;
}

/**
 * Another node requests a reservation. The scheduler answers with a `reserve-reply` decision. `id` is unique
 * per requester.
 */
export interface ReserveRequestEvent extends ResourceRequest {
  readonly kind: 'reserve-request';
  readonly from: number;
  readonly id: number;
}

/**
 * The reply to a `reserve` decision. If the node does not reply within about a second, the agent sends this
 * event with `granted: false` and `refusalKind: 'unreachable'`.
 */
export interface ReserveReplyEvent {
  readonly kind: 'reserve-response';
  readonly from: number;
  readonly id: number;
  readonly granted: boolean;
  /** The replying node's current load, including earlier reservations but not this reservation. */
  readonly runnable: number;
  readonly refusalKind?: RefusalKind | undefined;
  readonly reason: string;
  /** The replying node's load report, and reports of other nodes with a free CPU. */
  readonly hints?: readonly WireEntry[] | undefined;
}

/**
 * An idle node requests work. The scheduler answers with a `steal-reply` decision, plus a `migrate` decision
 * if it sends a process.
 */
export interface StealRequestEvent {
  readonly kind: 'steal-request';
  readonly from: number;
  readonly id: number;
  readonly report: IdleNodeReport;
}

/** The reply to a `steal` decision. A timeout is reported like a refusal, with `pid` 0. */
export interface StealReplyEvent {
  readonly kind: 'steal-response';
  readonly from: number;
  readonly id: number;
  /** The process that will migrate to this node, or 0 if none. */
  readonly pid: number;
  readonly reason: string;
}

/**
 * Asks where a new program should start. The scheduler answers with a `placed` decision with the same `id`,
 * either immediately or after asking other nodes.
 */
export interface PlaceEvent {
  readonly kind: 'place';
  readonly id: number;
  readonly spec: PlacementSpec;
}

/** Changes the policy or its settings. */
export interface ConfigureEvent {
  readonly kind: 'configure';
  readonly policy: PolicyName;
  readonly options: Partial<PolicyConfig>;
  /** The `stay`, `lstay`, `block` and `quiet` settings of this node. Undefined leaves them unchanged. */
  readonly switches?: NodeSwitches;
}

export type SchedulerEvent =
  | SampleEvent
  | GossipDueEvent
  | GossipEvent
  | MembersEvent
  | MemberEvent
  | PeersEvent
  | DegradedEvent
  | RoundTripEvent
  | MigrationStartedEvent
  | MigrationFinishedEvent
  | ArrivingEvent
  | ArrivedEvent
  | ExitedEvent
  | BalanceEvent
  | AdmissionEvent
  | CriuEvent
  | ReserveRequestEvent
  | ReserveReplyEvent
  | StealRequestEvent
  | StealReplyEvent
  | PlaceEvent
  | ConfigureEvent;
