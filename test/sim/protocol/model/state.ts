// What one node knows in the model of a hand-off, and the draft in which a step changes it. No rule of the
// protocol is here.
import type { RefusalKind } from '../../../../proto/errors';
import type { AwakeTime } from '../../../../agent/platform/daemon/awake-time';
import type { MigrationStep } from './coordination';
import type { MigrationPlan } from '../../../../agent/migration/protocol/home-record';
import type {
  GuestRecord,
  FrozenRecord,
  ProtocolEffect,
  ProtocolReply,
  ProtocolRequest,
  HomeRecord,
  RequestKind,
} from './messages';
import type { TreeRef } from '../../../../agent/migration/protocol/types';

/** Milliseconds. */
export interface ProtocolConfig {
  /** How long a call is waited for. */
  readonly rpcTimeoutMs: number;
  readonly migrateTimeoutMs: number;
  readonly dumpTimeoutMs: number;
  readonly restoreTimeoutMs: number;
  readonly imagesTimeoutMs: number;
  /** How old the target's word may be at the commit. */
  readonly pausedRecheckAfterMs: number;
  /** How often Go is said again. */
  readonly resumeRetryMs: number;
  /** When, and how often, a node that hears nothing asks the home. */
  readonly inDoubtPollMs: number;
  readonly injectRetryMs: number;
  /** How often the home makes sure of its host; stands for the pings of the relay. */
  readonly joinIntervalMs: number;
  /** A body that was not joined for so long asks. */
  readonly detachedTimeoutMs: number;
  readonly homeTimeoutMs: number;
  readonly remoteTimeoutMs: number;
}

/** The agent's own values: agent/api/processes/migration-requests.ts, agent/migration/common/ and agent/platform/config/. */
export const DEFAULT_PROTOCOL: ProtocolConfig = {
  rpcTimeoutMs: 5_000,
  migrateTimeoutMs: 600_000,
  dumpTimeoutMs: 420_000,
  restoreTimeoutMs: 420_000,
  imagesTimeoutMs: 300_000,
  pausedRecheckAfterMs: 5,
  resumeRetryMs: 300,
  inDoubtPollMs: 2_000,
  injectRetryMs: 10_000,
  joinIntervalMs: 4_000,
  detachedTimeoutMs: 10_000,
  homeTimeoutMs: 60_000,
  remoteTimeoutMs: 60_000,
};

/** A request whose answer is awaited. */
export interface PendingRequest {
  readonly id: number;
  readonly to: RequestKind;
}

/** A move under way, at its home. */
export interface Attempt extends MigrationPlan {
  readonly step: MigrationStep;
  readonly waiting: readonly PendingRequest[];
  readonly deadlineMs: number;
  /** When to say Go again. */
  readonly retryAtMs: number;
  readonly requester: number;
  readonly requestId: number;
  readonly limitRunnable: number | undefined;
  /** Why it is not made, as far as is known. */
  readonly refusalKind: RefusalKind | undefined;
  readonly reason: string;
}

/** A unit of this home that is away, is being moved, or both. */
export interface HomeTree {
  readonly record: HomeRecord | undefined;
  readonly attempt: Attempt | undefined;
  /** What stands for it, or its original, was killed. */
  readonly isKilled: boolean;
  /** The last join that was said, and when its host last answered one. */
  readonly joinId: number;
  readonly lastContactMs: number;
  readonly nextJoinMs: number;
}

/** Who is in doubt, and since when nobody answers it. */
interface InDoubtState {
  readonly nextPollMs: number;
  readonly queryId: number;
  readonly silentSinceMs: number | undefined;
}

export interface FrozenCopy extends FrozenRecord, InDoubtState {
  readonly isInDoubt: boolean;
  /** The Dump that is to be answered, and the images that are on their way; 0: none. */
  readonly dumpId: number;
  readonly imagesId: number;
  readonly deadlineMs: number;
}

export interface PendingCopy extends InDoubtState {
  readonly tree: TreeRef;
  readonly home: number;
  readonly source: number;
  readonly stage: 'prepared' | 'restoring' | 'paused';
  /** The Restore that is to be answered; 0: none. */
  readonly restoreId: number;
}

export interface GuestCopy extends GuestRecord, InDoubtState {
  readonly joinedMs: number;
  readonly hasExited: boolean;
}

/** A move that somebody here has asked for, at its home. */
export interface MigrationRequest {
  readonly id: number;
  readonly target: number;
  readonly deadlineMs: number;
}

export interface ProtocolState {
  readonly nodeId: number;
  readonly config: ProtocolConfig;
  /** Of requests and of attempts; begins anew, higher, at each start of the agent. */
  readonly lastId: number;
  /** How long this agent was awake; silence (`heardMs`, `joinedMs`, `silentSinceMs`) is counted by it. */
  readonly awake: AwakeTime;
  /** By PID, the latest. */
  readonly requests: ReadonlyMap<number, MigrationRequest>;
  readonly homes: ReadonlyMap<number, HomeTree>;
  readonly frozen: ReadonlyMap<number, FrozenCopy>;
  readonly pending: ReadonlyMap<number, PendingCopy>;
  readonly guests: ReadonlyMap<number, GuestCopy>;
}

type Table = 'requests' | 'homes' | 'frozen' | 'pending' | 'guests';
type Row<T extends Table> = ProtocolState[T] extends ReadonlyMap<number, infer Value> ? Value : never;

/** A state that is being changed by one step. The state it began with stays as it is. */
export class Draft {
  readonly effects: ProtocolEffect[] = [];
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

  /** Puts, or without a row removes, what is known of a unit. */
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

  emit(effect: ProtocolEffect): void {
    this.effects.push(effect);
  }

  /** Sends a request; its id. */
  request(
    to: number,
    kind: RequestKind,
    tree: TreeRef,
    extra: Pick<ProtocolRequest, 'peer' | 'limitRunnable'> = {},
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
