// The complete state of one node's scheduler, as an immutable value, and the load report that the node
// derives from the state. See scheduler/scheduler.ts for the state machine.
import type { PendingRequest, StealState } from './pending-requests';
import type { Backoffs } from './backoff';
import type { Admission, LoadTable, LoadEntry } from '../load-exchange/types';
import type { PolicyName, SchedulerConfig } from '../config/config';
import type { AssumedLoads } from './assumed-load';
import { createLocalLoad, type LocalLoad } from '../load/local-load';
import type { Members } from '../load-exchange/gossip-peers';
import type { MemberStatus } from '../../proto/member-status';
import { EMPTY_LEDGER, reservedRunnable, type ReservationLedger } from './reservation-ledger';
import { ALL_OFF, type NodeSwitches } from '../config/node-switches';
import type { RoundTripTimes } from '../load/latency';
import type { ProcessSample } from '../load/samples';

/** A migration from this node that is in progress. */
export interface ActiveMigration {
  readonly pid: number;
  readonly target: number;
  readonly startedAtMs: number;
}

export interface SchedulerState {
  readonly config: SchedulerConfig;
  readonly policyName: PolicyName;
  readonly balance: boolean;
  /** Whether the node is draining or claimed by its owner. `localAdmission` combines this field with `switches.block`. */
  readonly admission: Admission;
  /** False while the node's CRIU is missing, untested or failing the self-test. */
  readonly hasCriu: boolean;
  /** The administrator's settings, such as `block` (accept no guests) and `quiet` (hide the load). */
  readonly switches: NodeSwitches;
  /**
   * Member statuses from the last `members` event. Thousands of simulated nodes may share this map, so later
   * changes go into `changedMembers`.
   */
  readonly members: Members;
  readonly changedMembers: ReadonlyMap<number, MemberStatus>;
  /** Nodes with an open stream. If undefined, gossip may go to any member. */
  readonly peers: readonly number[] | undefined;
  readonly degraded: boolean;
  readonly loadTable: LoadTable;
  readonly localLoad: LocalLoad;
  /**
   * The last load report sent, and the load from which it was built. The report is reused while nothing
   * changes.
   */
  readonly lastAdvertised: { readonly localLoad: LocalLoad; readonly entry: LoadEntry } | undefined;
  readonly processes: readonly ProcessSample[];
  /** Smoothed CPU use by PID. */
  readonly smoothedLoads: ReadonlyMap<number, number>;
  /** Reservation requests for migrations and launches that have no reply yet. */
  readonly pendingRequests: readonly PendingRequest[];
  readonly activeMigrations: readonly ActiveMigration[];
  readonly reservations: ReservationLedger;
  /** This node's pending work-stealing request, and the time of the next request. */
  readonly stealing: StealState;
  /** When a migration was last decided or started. Reset to -Infinity after a refusal or failure. */
  readonly lastMigrationAtMs: number;
  /** When the migration rules last ran. Limits how often gossip triggers a decision. */
  readonly lastDecisionAtMs: number;
  /** When a local launcher or another node last requested a placement. */
  readonly lastPlacementAtMs: number;
  /** Backoff state of processes, by PID. */
  readonly processBackoffs: Backoffs;
  /** Backoff state of target nodes, by node ID. */
  readonly nodeBackoffs: Backoffs;
  readonly assumedLoads: AssumedLoads;
  readonly roundTripTimes: RoundTripTimes;
  /**
   * Whether this node last announced that it has a free CPU. The announcement is an urgent (immediate) gossip
   * message, sent at `lastUrgentAtMs`. Undefined before the first sample.
   */
  readonly announcedFreeCpu: boolean | undefined;
  readonly lastUrgentAtMs: number;
  /** The node that was chosen last, where the round-robin rotation continues. */
  readonly lastChosenNode: number;
  /** The ID for the next reservation or work-stealing request. */
  readonly nextId: number;
  /** The cause of the last `note` decision. A new note is emitted only for a different cause. */
  readonly lastCause: string | undefined;
}

/** Creates the initial state of a scheduler. Many simulated nodes may share one `members` map. */
export function createScheduler(config: SchedulerConfig, members: Members = new Map()): SchedulerState {
  return {
    config,
    policyName: config.policyName,
    balance: config.balance,
    admission: 'open',
    hasCriu: true,
    switches: config.switches ?? ALL_OFF,
    members,
    changedMembers: new Map(),
    peers: undefined,
    degraded: false,
    loadTable: new Map(),
    localLoad: createLocalLoad(),
    lastAdvertised: undefined,
    processes: [],
    smoothedLoads: new Map(),
    pendingRequests: [],
    activeMigrations: [],
    reservations: EMPTY_LEDGER,
    stealing: { pending: undefined, nextAtMs: -Infinity, backoffMs: 0 },
    lastMigrationAtMs: -Infinity,
    lastDecisionAtMs: -Infinity,
    lastPlacementAtMs: -Infinity,
    processBackoffs: new Map(),
    nodeBackoffs: new Map(),
    assumedLoads: new Map(),
    roundTripTimes: new Map(),
    announcedFreeCpu: undefined,
    lastUrgentAtMs: -Infinity,
    lastChosenNode: config.nodeId,
    nextId: 1,
    lastCause: undefined,
  };
}

/** Returns whether this node accepts processes. Draining takes precedence over the `block` switch. */
export function localAdmission({
  admission,
  switches,
}: Pick<SchedulerState, 'admission' | 'switches'>): Admission {
  return admission === 'open' && switches.block ? 'blocked' : admission;
}

/**
 * Returns the admission state that this node publishes. With the `quiet` switch, other nodes see `quiet`
 * unless this node is draining. `no-criu` keeps schedulers from choosing this node, whereas a program that
 * is explicitly launched here needs no CRIU and is still admitted.
 */
export function advertisedAdmission(
  state: Pick<SchedulerState, 'admission' | 'hasCriu' | 'switches'>,
): Admission {
  const admission = localAdmission(state);
  if (admission === 'draining') return admission;
  if (state.switches.quiet) return 'quiet';
  return state.hasCriu ? admission : 'no-criu';
}

/** Builds this node's load report. Returns undefined before the first sample. */
export function buildSelfEntry(state: SchedulerState): LoadEntry | undefined {
  const { localLoad, config, degraded, lastAdvertised } = state;
  const admission = advertisedAdmission(state);
  if (localLoad.sample === undefined) return undefined;
  const reserved = reservedRunnable(state.reservations);
  if (
    lastAdvertised?.localLoad === localLoad &&
    lastAdvertised.entry.reserved === reserved &&
    lastAdvertised.entry.admission === admission &&
    lastAdvertised.entry.degraded === degraded
  )
    return lastAdvertised.entry;
  const { cpus, speed, freeMemoryBytes, totalMemoryBytes, hasInteractiveUser } = localLoad.sample;
  const entry: LoadEntry = {
    nodeId: config.nodeId,
    name: config.nodeName,
    bootEpoch: config.bootEpoch,
    seq: localLoad.seq,
    cpus,
    speed,
    upperRunnable: localLoad.upperRunnable,
    runnable: localLoad.currentRunnable,
    reserved,
    exportAgeMs: localLoad.exportAgeMs,
    freeMemoryBytes,
    totalMemoryBytes,
    admission,
    degraded,
    interactive: hasInteractiveUser,
    sampledAtMs: localLoad.sampledAtMs,
  };
  // A quiet node hides its load. The node reports all memory as free, so that the report never prevents a
  // process from returning home.
  return state.switches.quiet
    ? {
        ...entry,
        upperRunnable: 0,
        runnable: 0,
        reserved: 0,
        exportAgeMs: 0,
        interactive: false,
        freeMemoryBytes: totalMemoryBytes,
      }
    : entry;
}

/** Returns the failure detector's latest status for a node, or undefined if the node is not a member. */
export function statusOf(
  { members, changedMembers }: SchedulerState,
  nodeId: number,
): MemberStatus | undefined {
  return changedMembers.get(nodeId) ?? members.get(nodeId);
}

/** Returns a copy of the state with some fields changed. */
export function withChanges(state: SchedulerState, changes: Partial<SchedulerState>): SchedulerState {
  return Object.assign(copyState(state), changes);
}

/**
 * Returns a copy of the state with a new load table. This is a fast path for the most frequent change, which
 * occurs with every gossip message.
 */
export function withLoadTable(state: SchedulerState, loadTable: LoadTable): SchedulerState {
  const next: { -readonly [Field in keyof SchedulerState]: SchedulerState[Field] } = copyState(state);
  next.loadTable = loadTable;
  return next;
}

function copyState(state: SchedulerState): SchedulerState {
  return {
    config: state.config,
    policyName: state.policyName,
    balance: state.balance,
    admission: state.admission,
    hasCriu: state.hasCriu,
    switches: state.switches,
    members: state.members,
    changedMembers: state.changedMembers,
    peers: state.peers,
    degraded: state.degraded,
    loadTable: state.loadTable,
    localLoad: state.localLoad,
    lastAdvertised: state.lastAdvertised,
    processes: state.processes,
    smoothedLoads: state.smoothedLoads,
    pendingRequests: state.pendingRequests,
    activeMigrations: state.activeMigrations,
    reservations: state.reservations,
    stealing: state.stealing,
    lastMigrationAtMs: state.lastMigrationAtMs,
    lastDecisionAtMs: state.lastDecisionAtMs,
    lastPlacementAtMs: state.lastPlacementAtMs,
    processBackoffs: state.processBackoffs,
    nodeBackoffs: state.nodeBackoffs,
    assumedLoads: state.assumedLoads,
    roundTripTimes: state.roundTripTimes,
    announcedFreeCpu: state.announcedFreeCpu,
    lastUrgentAtMs: state.lastUrgentAtMs,
    lastChosenNode: state.lastChosenNode,
    nextId: state.nextId,
    lastCause: state.lastCause,
  };
}
