// What happens to the scheduler: together with decisions.ts its whole contract with the agent.
import type { RefusalKind } from '../../proto/errors';
import type { Admission, LoadUpdates, WireEntry } from '../load-exchange/types';
import type { NodeSwitches } from '../config/node-switches';
import type { PolicyConfig, PolicyName } from '../config/config';
import type { MemberStatus } from '../../proto/member-status';
import type { PlacementSpec, ResourceRequest, IdleNodeReport } from './requests';
import type { NodeSample, ProcessSample } from '../load/samples';

/**
 * Once a second, or whenever the agent looks: this node and its processes. After it processes may be moved or
 * asked for.
 */
export interface SampleEvent {
  readonly kind: 'sample';
  readonly node: NodeSample;
  readonly processes: readonly ProcessSample[];
}

/** Time to gossip; every 200 to 1000 ms. Shorter means fresher news and better choices. */
export interface GossipDueEvent {
  readonly kind: 'gossip-due';
  /** To whom; by default chance decides. A peer that is written to anyway costs hardly more. */
  readonly to?: readonly number[] | undefined;
}

/** A peer told us something. With `wantsReply` it expects our entries back. */
export interface GossipEvent {
  readonly kind: 'gossip';
  readonly from: number;
  readonly entries: LoadUpdates;
  readonly wantsReply: boolean;
}

/**
 * The failure detector's word on all nodes but this one. Only living members are sent processes; a node not
 * named here is a stranger.
 */
export interface MembersEvent {
  readonly kind: 'members';
  readonly syncMembers: readonly { readonly nodeId: number; readonly status: MemberStatus }[];
}

/** The failure detector's new word on one node. */
export interface MemberEvent {
  readonly kind: 'member';
  readonly nodeId: number;
  readonly status: MemberStatus;
}

/**
 * The nodes to which streams are open: from now on gossip goes to them only. Without this event it goes to
 * any member.
 */
export interface PeersEvent {
  readonly kind: 'peers';
  readonly nodeIds: readonly number[];
}

/** This node's own failure detector has reason to doubt itself (Lifeguard), or no longer. Others are told. */
export interface DegradedEvent {
  readonly kind: 'degraded';
  readonly degraded: boolean;
}

/** A process begins to leave this node by someone else's wish, a user's for example. */
export interface MigrationStartedEvent {
  readonly kind: 'migration-started';
  readonly pid: number;
  readonly target: number;
}

/** A move away from this node has ended, whoever wished it. */
export interface MigrationFinishedEvent {
  readonly kind: 'migration-finished';
  readonly pid: number;
  readonly target: number;
  readonly ok: boolean;
  /**
   * Why it failed. `unreachable` and `busy` are held against the target, `no-room` against both, all others
   * against the process.
   */
  readonly refusalKind?: RefusalKind | undefined;
  /** The fact `runnable` of a target that declined because it was too loaded by then; held against nobody. */
  readonly targetRunnable?: number | undefined;
}

/**
 * This node has begun to take in a process: others shall see the load before it is there. A reservation for
 * it is used up: the one named, else the one for this PID.
 */
export interface ArrivingEvent {
  readonly kind: 'arriving';
  readonly pid: number;
  readonly reservation?: { readonly from: number; readonly id: number } | undefined;
}

/** A process that was arriving runs here now, or will not come. Without this event samples and time tell. */
export interface ArrivedEvent {
  readonly kind: 'arrived';
  readonly pid: number;
  readonly ok: boolean;
}

/**
 * A process of this node has ended, and the agent knows before the next sample. So the node finds work, and
 * others hear that a CPU is free, up to a sample period earlier.
 */
export interface ExitedEvent {
  readonly kind: 'ended';
  readonly pid: number;
}

/** Balancing is switched on or off for processes of this node. */
export interface BalanceEvent {
  readonly kind: 'balance';
  readonly on: boolean;
}

/** This node is emptied, or no longer. */
export interface AdmissionEvent {
  readonly kind: 'admission';
  readonly admission: Admission;
}

/** A node asks whether we take something in; answered by a `reserve-reply`. `id` is unique at the asker. */
export interface ReserveRequestEvent extends ResourceRequest {
  readonly kind: 'reserve-request';
  readonly from: number;
  readonly id: number;
}

/**
 * The answer to our `reserve`. For a node that does not answer within a second or so: `granted: false, code:
 * 'unreachable'`.
 */
export interface ReserveReplyEvent {
  readonly kind: 'reserve-response';
  readonly from: number;
  readonly id: number;
  readonly granted: boolean;
  /** What it has at the moment, promised ones included, this one not. */
  readonly runnable: number;
  readonly refusalKind?: RefusalKind | undefined;
  readonly reason: string;
  /** What it told besides: its load, and nodes that it thinks have room. */
  readonly hints?: readonly WireEntry[] | undefined;
}

/** An idle node asks for work; answered by a `steal-reply`, and by a `migrate` when something goes there. */
export interface StealRequestEvent {
  readonly kind: 'steal-request';
  readonly from: number;
  readonly id: number;
  readonly report: IdleNodeReport;
}

/** The answer to our `steal`; a node that does not answer has PID 0 as well. */
export interface StealReplyEvent {
  readonly kind: 'steal-response';
  readonly from: number;
  readonly id: number;
  /** The process that comes; 0: none. */
  readonly pid: number;
  readonly reason: string;
}

/**
 * Where shall it be born? Answered by `placed` with this `id`, at once or after other nodes have been asked.
 */
export interface PlaceEvent {
  readonly kind: 'place';
  readonly id: number;
  readonly spec: PlacementSpec;
}

/** Another policy, or other constants for it, from now on. */
export interface ConfigureEvent {
  readonly kind: 'configure';
  readonly policy: PolicyName;
  readonly options: Partial<PolicyConfig>;
  /** Of this node; undefined: as they are. */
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
  | MigrationStartedEvent
  | MigrationFinishedEvent
  | ArrivingEvent
  | ArrivedEvent
  | ExitedEvent
  | BalanceEvent
  | AdmissionEvent
  | ReserveRequestEvent
  | ReserveReplyEvent
  | StealRequestEvent
  | StealReplyEvent
  | PlaceEvent
  | ConfigureEvent;
