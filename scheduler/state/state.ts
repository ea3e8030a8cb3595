// All that the scheduler remembers, as one immutable value.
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
import type { ProcessSample } from '../load/samples';

/** A move away from this node that has not ended. */
export interface ActiveMigration {
  readonly pid: number;
  readonly target: number;
  readonly startedAtMs: number;
}

export interface SchedulerState {
  readonly config: SchedulerConfig;
  readonly policyName: PolicyName;
  readonly balance: boolean;
  /** Whether the node is being emptied; what it takes in besides is `admissionHere`. */
  readonly admission: Admission;
  readonly switches: NodeSwitches;
  /**
   * All members as last told at once, and who has changed since. The first may be shared by thousands of
   * states.
   */
  readonly members: Members;
  readonly changedMembers: ReadonlyMap<number, MemberStatus>;
  /** Nodes with open streams; undefined: any may be told. */
  readonly peers: readonly number[] | undefined;
  readonly degraded: boolean;
  readonly loadTable: LoadTable;
  readonly localLoad: LocalLoad;
  /** What was last told of this node, and the load it was made of: told again while nothing has changed. */
  readonly lastAdvertised: { readonly localLoad: LocalLoad; readonly entry: LoadEntry } | undefined;
  readonly processes: readonly ProcessSample[];
  /** Smoothed CPU use by PID. */
  readonly smoothedLoads: ReadonlyMap<number, number>;
  /** Moves of processes of ours that targets have been asked about and have not answered yet, and births. */
  readonly pendingRequests: readonly PendingRequest[];
  readonly activeMigrations: readonly ActiveMigration[];
  readonly reservations: ReservationLedger;
  /** The work we have asked for as an idle node, and when we may ask again. */
  readonly stealing: StealState;
  /** When a move was last decided, and when news was last a reason to decide, in ms. */
  readonly lastMigrationAtMs: number;
  readonly lastDecisionAtMs: number;
  /** When a birth was last asked for, by a launcher or another node, in ms. */
  readonly lastPlacementAtMs: number;
  /** Pauses of processes, by PID. */
  readonly processBackoffs: Backoffs;
  /** Pauses of target nodes, by id. */
  readonly nodeBackoffs: Backoffs;
  readonly assumedLoads: AssumedLoads;
  /** What was last told at once: whether a CPU is free here; and when, in ms. */
  readonly announcedFreeCpu: boolean | undefined;
  readonly lastUrgentAtMs: number;
  /** The node whose turn was last (round-robin). */
  readonly lastChosenNode: number;
  /** The next number for what we ask. */
  readonly nextId: number;
  /** The cause of the last note; a new note is given only for another cause. */
  readonly lastCause: string | undefined;
}

/** A scheduler that has seen nothing yet. `members` may be shared by many. */
export function createScheduler(config: SchedulerConfig, members: Members = new Map()): SchedulerState {
  return {
    config,
    policyName: config.policyName,
    balance: config.balance,
    admission: 'open',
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
    announcedFreeCpu: undefined,
    lastUrgentAtMs: -Infinity,
    lastChosenNode: config.nodeId,
    nextId: 1,
    lastCause: undefined,
  };
}

/** Whether this node takes processes in: that it is being emptied counts before everything else. */
export function localAdmission({
  admission,
  switches,
}: Pick<SchedulerState, 'admission' | 'switches'>): Admission {
  return admission === 'open' && switches.block ? 'blocked' : admission;
}

/** The same as others see it. */
export function advertisedAdmission(state: Pick<SchedulerState, 'admission' | 'switches'>): Admission {
  const admission = localAdmission(state);
  return state.switches.quiet && admission !== 'draining' ? 'quiet' : admission;
}

/** What this node would tell about itself, or undefined before the first sample. */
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
  // What is told of the memory shall keep nobody from coming home.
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

/** What the failure detector last said of a node; undefined: a stranger. */
export function statusOf(
  { members, changedMembers }: SchedulerState,
  nodeId: number,
): MemberStatus | undefined {
  return changedMembers.get(nodeId) ?? members.get(nodeId);
}

/** Another state; the one given stays as it is. */
export function withChanges(state: SchedulerState, changes: Partial<SchedulerState>): SchedulerState {
  return Object.assign(copyState(state), changes);
}

/** The same for what changes most often by far, with every message. */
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
    announcedFreeCpu: state.announcedFreeCpu,
    lastUrgentAtMs: state.lastUrgentAtMs,
    lastChosenNode: state.lastChosenNode,
    nextId: state.nextId,
    lastCause: state.lastCause,
  };
}
