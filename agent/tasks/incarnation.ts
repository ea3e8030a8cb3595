// The home's side of one incarnation of a task: gets a node ready for it, starts it there, and asks for its
// state.
import { legacyRefuse, type Refusal, type TaskStart__Output } from '../../proto';
import { decodeRefusal } from '../../proto/errors';
import { whyNotOf } from '../cluster/peer-authorization';
import { whyNotToHost } from '../cluster/hosts';
import type { Peers } from '../cluster/peers';
import type { TaskHost } from './task-host';
import { openTaskLink, type TaskLink } from './task-link';
import type { MessageHandler, TaskMessage } from './task-messages';
import type { TaskOutput } from './task-output';
import type { TaskState } from './task-state';

const READY_LIMIT_MS = 15_000; // a process has to start there, and a bundle may have to travel
const AHEAD_LIMIT_MS = 120_000; // the largest state over a slow line
const BEGIN_LIMIT_MS = 15_000;

/** Where incarnations run. */
export interface Hosts {
  readonly peers: Peers;
  readonly own: TaskHost;
}

/** Whoever is told of an incarnation once it has begun. */
export interface IncarnationListener {
  readonly receive: MessageHandler;
  /** The node is gone, or does not answer. */
  readonly lost: (sentence: string) => void;
  /** How many bytes more may come of it. */
  readonly room: () => number;
}

export class Incarnation {
  private readonly name: string;
  private readonly obstacle: string | undefined;
  private readonly link: TaskLink;
  private readonly waits = new Map<TaskMessage['kind'], (refusal: Refusal | undefined) => void>();
  private sentAhead: Buffer | undefined;
  isClosed = false;

  constructor(
    hosts: Hosts,
    readonly node: number,
    readonly start: TaskStart__Output,
    private readonly bundle: Buffer,
    readonly output: TaskOutput,
    private readonly listener: IncarnationListener,
  ) {
    this.name = hosts.peers.name(node);
    const target = hosts.peers.members.find(({ id }) => id === node);
    this.obstacle =
      whyNotOf(start.uid, target?.owner) ??
      (target && whyNotToHost(hosts.peers, target, start.uid === 0)?.sentence);
    this.link = openTaskLink(hosts.peers, hosts.own, node, {
      receive: (message) => this.receive(message),
      lost: (sentence) => this.lose(sentence),
      room: listener.room,
    });
  }

  get heldBytes(): number {
    return this.output.heldBytes + this.link.heldBytes;
  }

  /** Resolves when the node could begin at once, or with why it does not take it. */
  ready(): Promise<Refusal | undefined> {
    // before it is told anything
    if (this.obstacle !== undefined)
      return Promise.resolve(legacyRefuse('not-permitted', this.obstacle).error);
    this.link.send({ kind: 'prepare', start: this.start });
    return this.wait('ready', READY_LIMIT_MS);
  }

  /** Brings a state from shortly before it begins; resolves when it is there. */
  ahead(state: Buffer): Promise<Refusal | undefined> {
    this.sentAhead = state;
    this.link.send({ kind: 'ahead', data: state });
    return this.wait('ready', AHEAD_LIMIT_MS);
  }

  /** Starts it from a state, or from the beginning; resolves when it runs. */
  begin(state: TaskState): Promise<Refusal | undefined> {
    const data = state.after(this.sentAhead);
    this.sentAhead = undefined;
    this.link.send({ kind: 'begin', ...(data === undefined ? {} : { data }) });
    return this.wait('began', BEGIN_LIMIT_MS);
  }

  /** Wants its state, which comes as a checkpoint; with `stop` it stands still after it. */
  due(stop: boolean): void {
    this.link.send({ kind: 'due', stop });
  }

  /**
   * Wants its state, which comes as a checkpoint; it goes on, and that after it is what has changed since.
   */
  soon(): void {
    this.link.send({ kind: 'soon' });
  }

  /** It goes on after it stood still. */
  resume(): void {
    this.link.send({ kind: 'resume' });
  }

  /** Whether it is to wait before it writes more. */
  hold(stop: boolean): void {
    this.link.send({ kind: 'hold', stop });
  }

  /** Has it end as by this signal; it says so. */
  end(signal: string): void {
    this.link.send({ kind: 'end', signal });
  }

  /** Nothing of it is heard any more, and it does not go on. */
  close(): void {
    this.isClosed = true;
    this.link.close();
    this.settleAll(legacyRefuse('failed', 'it was given up').error);
  }

  private wait(kind: TaskMessage['kind'], limitMs: number): Promise<Refusal | undefined> {
    return new Promise((resolve) => {
      const settle = (refusal: Refusal | undefined): void => {
        clearTimeout(timer);
        this.waits.delete(kind);
        resolve(refusal);
      };
      const timer = setTimeout(
        () =>
          settle(legacyRefuse('unreachable', `${this.name} did not answer within ${limitMs / 1000} s`).error),
        limitMs,
      );
      this.waits.set(kind, settle);
    });
  }

  private receive(message: TaskMessage): void {
    if (message.kind === 'code') return void this.link.send({ kind: 'code', data: this.bundle });
    const settle = this.waits.get(message.kind);
    if (settle !== undefined) return settle(undefined);
    if (message.kind === 'refused') return this.settleAll(refusalOf(message));
    if (message.kind === 'output') this.output.take(message.data ?? Buffer.alloc(0));
    this.listener.receive(message);
  }

  private lose(sentence: string): void {
    if (this.isClosed) return;
    const isAwaited = this.waits.size > 0; // whoever waits is told, and nobody twice
    this.settleAll(legacyRefuse('unreachable', sentence).error);
    this.close();
    if (!isAwaited) this.listener.lost(sentence);
  }

  private settleAll(refusal: Refusal): void {
    for (const settle of [...this.waits.values()]) settle(refusal);
  }
}

// `figure`: the load that was too much.
function refusalOf({ refusalKind, refusalCode, text = '', figure = 0 }: TaskMessage): Refusal {
  const received = decodeRefusal({ kind: refusalKind, code: refusalCode, sentence: text });
  return figure > 0 ? { ...received, facts: { runnable: figure } } : received;
}
