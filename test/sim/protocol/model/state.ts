// The per-node state of the migration protocol model (step.ts), and the Draft through which a step updates
// that state. This file contains no protocol rules.
//
// The home node, where a process tree started, coordinates the tree's migrations. A "guest" is a migrated
// tree, and its "deputy" is the stand-in on the home node. The home node sends periodic `join` requests to
// each guest's node as a heartbeat.
import type { AwakeTime } from '../../../../agent/platform/daemon/awake-time';
import type {
  GuestRecord,
  FrozenRecord,
  ProtocolEffect,
  ProtocolEvent,
  ProtocolReply,
  ProtocolRequest,
  HomeRecord,
  RequestKind,
} from './messages';
import type { TreeRef } from '../../../../agent/migration/protocol/types';

/** Timeouts and intervals of the protocol, in milliseconds. */
export interface ProtocolConfig {
  /** The timeout of each migration step that sends requests, other than `dump` and `await-paused`. */
  readonly rpcTimeoutMs: number;
  readonly migrateTimeoutMs: number;
  readonly dumpTimeoutMs: number;
  readonly restoreTimeoutMs: number;
  readonly imagesTimeoutMs: number;
  /** The time that the participants take to prepare, during which the target's vote ages. */
  readonly participantMs: number;
  /** The time from the commit to the first request that announces the commit. */
  readonly commitMs: number;
  /** The delay before, and the interval between, the polls of a node that awaits the home node's decision. */
  readonly inDoubtPollMs: number;
  readonly injectRetryMs: number;
  /**
   * The interval between `join` requests, which model the keepalive pings of the real agent's relay
   * connection.
   */
  readonly joinIntervalMs: number;
  /** A guest that has received no `join` for this long starts polling its home node. */
  readonly detachedTimeoutMs: number;
  readonly homeTimeoutMs: number;
  readonly remoteTimeoutMs: number;
}

/**
 * Values taken from the real agent: see agent/api/processes/migration-requests.ts, agent/migration/common/
 * and agent/platform/config/.
 */
export const DEFAULT_PROTOCOL: ProtocolConfig = {
  rpcTimeoutMs: 5_000,
  migrateTimeoutMs: 600_000,
  dumpTimeoutMs: 420_000,
  restoreTimeoutMs: 420_000,
  imagesTimeoutMs: 300_000,
  participantMs: 0,
  commitMs: 2,
  inDoubtPollMs: 2_000,
  injectRetryMs: 10_000,
  joinIntervalMs: 4_000,
  detachedTimeoutMs: 10_000,
  homeTimeoutMs: 60_000,
  remoteTimeoutMs: 60_000,
};

/** A coordinator's wait for a reply, or only for the deadline. */
export interface Wait {
  readonly deadlineMs: number;
  readonly resolve: (reply: ProtocolReply | undefined) => void;
}

/** The home node's state for a process tree that is remote, migrating, or both. */
export interface HomeTree {
  readonly record: HomeRecord | undefined;
  readonly isMigrating: boolean;
  /** Whether the tree ended during the migration in progress: the tree was killed, exited or was lost. */
  readonly isKilled: boolean;
  /** The ID of the latest `join` request, and the time (`ProtocolState.awake`) of the latest reply. */
  readonly joinId: number;
  readonly lastContactMs: number;
  readonly nextJoinMs: number;
}

/**
 * The state for polling the home node: the time of the next poll, the ID of the open query, and the time
 * since which the home node has not replied.
 */
interface InDoubtState {
  readonly nextPollMs: number;
  readonly queryId: number;
  readonly silentSinceMs: number | undefined;
}

export interface FrozenCopy extends FrozenRecord, InDoubtState {
  readonly isInDoubt: boolean;
  /**
   * The IDs of the home node's `dump` request and of this node's `images` request. `imagesId` is 0 until the
   * images are sent, and both IDs are 0 after an agent restart.
   */
  readonly dumpId: number;
  readonly imagesId: number;
  readonly deadlineMs: number;
}

export interface PendingCopy extends InDoubtState {
  readonly tree: TreeRef;
  readonly home: number;
  readonly source: number;
  readonly stage: 'prepared' | 'restoring' | 'paused';
  /** The ID of the `restore` request to be answered; 0 if there is no such request. */
  readonly restoreId: number;
}

export interface GuestCopy extends GuestRecord, InDoubtState {
  readonly joinedMs: number;
  readonly hasExited: boolean;
}

/** A migration that a caller on this node has requested from the tree's home node. */
export interface MigrationRequest {
  readonly id: number;
  readonly target: number;
  readonly deadlineMs: number;
}

export interface ProtocolState {
  readonly nodeId: number;
  readonly config: ProtocolConfig;
  /** The last ID given to a request or a migration attempt. Each agent start begins a new, higher range. */
  readonly lastId: number;
  /**
   * Elapsed time, excluding the agent's own stalls. `lastContactMs`, `joinedMs` and `silentSinceMs` use this
   * clock, so that a stalled agent does not blame its peers for the silence.
   */
  readonly awake: AwakeTime;
  /** The latest migration request for each PID. */
  readonly requests: ReadonlyMap<number, MigrationRequest>;
  /** By the ID of the request. */
  readonly waits: ReadonlyMap<number, Wait>;
  readonly homes: ReadonlyMap<number, HomeTree>;
  readonly frozen: ReadonlyMap<number, FrozenCopy>;
  readonly pending: ReadonlyMap<number, PendingCopy>;
  readonly guests: ReadonlyMap<number, GuestCopy>;
}

/** One run of an agent, from its start to its crash. */
export interface SimulatedAgent {
  /** Returns undefined once the agent has crashed. */
  state(): ProtocolState | undefined;
  /** Returns the node's monotonic clock, in milliseconds. */
  now(): number;
  /** Changes the state, and executes the resulting effects. Does nothing once the agent has crashed. */
  act(change: (draft: Draft) => void): void;
  /** Decides whether the write of a home record fails. */
  failsCommit(): boolean;
  /** Ends the simulation with an error. */
  fail(error: unknown): void;
}

/** An event of a node, or a change of the state by a coordinator (coordinator.ts). */
export type StepEvent = ProtocolEvent | { readonly kind: 'act'; readonly change: (draft: Draft) => void };

/** An effect on a node, or the start or continuation of a coordinator (continuations.ts). */
export type StepEffect =
  ProtocolEffect | { readonly kind: 'continue'; readonly run: (agent: SimulatedAgent) => unknown };

type Table = 'requests' | 'waits' | 'homes' | 'frozen' | 'pending' | 'guests';
type Row<T extends Table> = ProtocolState[T] extends ReadonlyMap<number, infer Value> ? Value : never;

/**
 * A copy-on-write view of the state during one step, which also collects the step's effects. The original
 * state is not modified.
 */
export class Draft {
  readonly effects: StepEffect[] = [];
  private readonly changed = new Set<Table>();

  constructor(
    public state: ProtocolState,
    readonly now: number,
  ) {}

  get awakeMs(): number {
    return this.state.awake.ms;
  }

  get self(): number {
    return this.state.nodeId;
  }

  /** Sets the row for a PID or an ID in one of the tables, or deletes the row if `row` is undefined. */
  set<T extends Table>(table: T, pid: number, row: Row<T> | undefined): void {
    if (!this.changed.has(table))
      this.state = { ...this.state, [table]: new Map(this.state[table] as ReadonlyMap<number, Row<T>>) };
    this.changed.add(table);
    const rows = this.state[table] as Map<number, Row<T>>;
    if (row === undefined) rows.delete(pid);
    else rows.set(pid, row);
  }

  nextId(): number {
    const lastId = this.state.lastId + 1;
    this.state = { ...this.state, lastId };
    return lastId;
  }

  emit(effect: StepEffect): void {
    this.effects.push(effect);
  }

  /** Sends a request and returns its ID. */
  request(
    to: number,
    kind: RequestKind,
    tree: TreeRef,
    extra: Pick<ProtocolRequest, 'peer' | 'targetGeneration' | 'limitRunnable'> = {},
  ): number {
    const id = this.nextId();
    this.emit({ kind: 'send', to, message: { kind, id, tree, ...extra } });
    return id;
  }

  reply(
    to: number,
    { kind, id, tree }: Pick<ProtocolRequest, 'kind' | 'id' | 'tree'>,
    fields: Partial<Pick<ProtocolReply, 'ok' | 'refusalKind' | 'reason' | 'answer'>> = {},
  ): void {
    this.emit({
      kind: 'send',
      to,
      message: { kind: 'reply', to: kind, id, pid: tree.pid, ok: true, reason: '', ...fields },
    });
  }
}
