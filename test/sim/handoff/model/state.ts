// What one node knows in the model of a hand-off, and the draft in which a step changes it. No rule of the
// protocol is here.
import type { RefusalKind } from '../../../../proto/errors';
import type { Awake } from '../../../../scheduler/handoff/awake';
import type { MoveAct } from './coordination';
import type { MovePlan } from '../../../../scheduler/handoff/home-record';
import type {
  BodyDisk,
  FrozenDisk,
  HandoffEffect,
  HandoffReply,
  HandoffRequest,
  HomeDisk,
  RequestKind,
} from './messages';
import type { UnitRef } from '../../../../scheduler/handoff/unit';

/** Milliseconds. */
export interface HandoffConfig {
  /** How long a call is waited for. */
  readonly askLimitMs: number;
  readonly migrateLimitMs: number;
  readonly dumpLimitMs: number;
  readonly restoreLimitMs: number;
  readonly imagesLimitMs: number;
  /** How old the target's word may be at the commit. */
  readonly freshMs: number;
  /** How often Go is said again. */
  readonly goPauseMs: number;
  /** When, and how often, a node that hears nothing asks the home. */
  readonly doubtMs: number;
  readonly injectAgainMs: number;
  /** How often the home makes sure of its host; stands for the pings of the relay. */
  readonly joinEveryMs: number;
  /** A body that was not joined for so long asks. */
  readonly aloneMs: number;
  readonly homeLostMs: number;
  readonly hostLostMs: number;
}

/** The agent's own values: agent/processes/migration-requests.ts, agent/migration/ and agent/config/. */
export const DEFAULT_HANDOFF: HandoffConfig = {
  askLimitMs: 5_000,
  migrateLimitMs: 600_000,
  dumpLimitMs: 420_000,
  restoreLimitMs: 420_000,
  imagesLimitMs: 300_000,
  freshMs: 5,
  goPauseMs: 300,
  doubtMs: 2_000,
  injectAgainMs: 10_000,
  joinEveryMs: 4_000,
  aloneMs: 10_000,
  homeLostMs: 60_000,
  hostLostMs: 60_000,
};

/** A request whose answer is awaited. */
export interface Waiting {
  readonly id: number;
  readonly to: RequestKind;
}

/** A move under way, at its home. */
export interface Attempt extends MovePlan {
  readonly act: MoveAct;
  readonly waiting: readonly Waiting[];
  readonly untilMs: number;
  /** When to say Go again. */
  readonly againMs: number;
  readonly asker: number;
  readonly askerId: number;
  readonly limitRunnable: number | undefined;
  /** Why it is not made, as far as is known. */
  readonly code: RefusalKind | undefined;
  readonly reason: string;
}

/** A unit of this home that is away, is being moved, or both. */
export interface HomeUnit {
  readonly record: HomeDisk | undefined;
  readonly attempt: Attempt | undefined;
  /** What stands for it, or its original, was killed. */
  readonly isKilled: boolean;
  /** The last join that was said, and when its host last answered one. */
  readonly joinId: number;
  readonly heardMs: number;
  readonly joinMs: number;
}

/** Who is in doubt, and since when nobody answers it. */
interface Doubt {
  readonly lookMs: number;
  readonly askId: number;
  readonly silentSinceMs: number | undefined;
}

export interface FrozenCopy extends FrozenDisk, Doubt {
  readonly isWaiting: boolean;
  /** The Dump that is to be answered, and the images that are on their way; 0: none. */
  readonly dumpId: number;
  readonly imagesId: number;
  readonly untilMs: number;
}

export interface PendingCopy extends Doubt {
  readonly unit: UnitRef;
  readonly home: number;
  readonly source: number;
  readonly stage: 'prepared' | 'restoring' | 'held';
  /** The Restore that is to be answered; 0: none. */
  readonly restoreId: number;
}

export interface BodyCopy extends BodyDisk, Doubt {
  readonly joinedMs: number;
  readonly hasExited: boolean;
}

/** A move that somebody here has asked for, at its home. */
export interface Wish {
  readonly id: number;
  readonly target: number;
  readonly untilMs: number;
}

export interface HandoffState {
  readonly nodeId: number;
  readonly config: HandoffConfig;
  /** Of requests and of attempts; begins anew, higher, at each start of the agent. */
  readonly lastId: number;
  /** How long this agent was awake; silence (`heardMs`, `joinedMs`, `silentSinceMs`) is counted by it. */
  readonly awake: Awake;
  /** By PID, the latest. */
  readonly wishes: ReadonlyMap<number, Wish>;
  readonly homes: ReadonlyMap<number, HomeUnit>;
  readonly frozen: ReadonlyMap<number, FrozenCopy>;
  readonly pending: ReadonlyMap<number, PendingCopy>;
  readonly bodies: ReadonlyMap<number, BodyCopy>;
}

type Table = 'wishes' | 'homes' | 'frozen' | 'pending' | 'bodies';
type Row<T extends Table> = HandoffState[T] extends ReadonlyMap<number, infer Value> ? Value : never;

/** A state that is being changed by one step. The state it began with stays as it is. */
export class Draft {
  readonly effects: HandoffEffect[] = [];
  private readonly changed = new Set<Table>();

  constructor(
    public state: HandoffState,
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

  act(effect: HandoffEffect): void {
    this.effects.push(effect);
  }

  /** Sends a request; its id. */
  ask(
    to: number,
    kind: RequestKind,
    unit: UnitRef,
    more: Pick<HandoffRequest, 'peer' | 'limitRunnable'> = {},
  ): number {
    const id = this.nextId();
    this.act({ kind: 'send', to, message: { kind, id, unit, ...more } });
    return id;
  }

  reply(
    to: number,
    { kind, id, unit }: Pick<HandoffRequest, 'kind' | 'id' | 'unit'>,
    said: Partial<Pick<HandoffReply, 'ok' | 'code' | 'reason' | 'answer'>> = {},
  ): void {
    this.act({
      kind: 'send',
      to,
      message: { kind: 'reply', to: kind, id, pid: unit.pid, ok: true, reason: '', ...said },
    });
  }
}
