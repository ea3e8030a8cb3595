// The home's side of one incarnation of a task: gets a node ready for it, starts it there, and asks for its
// state.
import { refuse, type Refusal, type TaskStart__Output } from '../../../proto';
import { decodeRefusal } from '../../../proto/errors';
import { foreignUserReason } from '../../cluster/rpc/peer-authorization';
import { untrustedTargetRefusal } from '../../cluster/rpc/untrusted-placement';
import type { Peers } from '../../cluster/rpc/peers';
import type { TaskHost } from './task-host';
import { openTaskLink, type TaskLink } from './task-link';
import type { MessageHandler, TaskMessage } from './task-messages';
import type { TaskOutput } from './task-output';
import type { TaskState } from './task-state';

const READY_TIMEOUT_MS = 15_000; // a process has to start there, and a bundle may have to travel
const PRECOPY_TIMEOUT_MS = 120_000; // the largest state over a slow line
const START_TIMEOUT_MS = 15_000;

/** Where incarnations run. */
export interface TaskHostContext {
  readonly peers: Peers;
  readonly localHost: TaskHost;
}

/** Whoever is told of an incarnation once it has begun. */
export interface GenerationListener {
  readonly receive: MessageHandler;
  /** The node is gone, or does not answer. */
  readonly onLost: (message: string) => void;
  /** How many bytes more may come of it. */
  readonly freeBytes: () => number;
}

export class TaskGeneration {
  private readonly nodeName: string;
  private readonly obstacle: Refusal | undefined;
  private readonly link: TaskLink;
  private readonly pendingReplies = new Map<TaskMessage['kind'], (refusal: Refusal | undefined) => void>();
  private precopiedState: Buffer | undefined;
  isClosed = false;

  constructor(
    hostContext: TaskHostContext,
    readonly node: number,
    readonly start: TaskStart__Output,
    private readonly bundle: Buffer,
    readonly output: TaskOutput,
    private readonly listener: GenerationListener,
  ) {
    this.nodeName = hostContext.peers.name(node);
    const target = hostContext.peers.members.find(({ id }) => id === node);
    const ownerReason = foreignUserReason(start.uid, target?.owner);
    this.obstacle =
      ownerReason === undefined
        ? target && untrustedTargetRefusal(hostContext.peers, target, start.uid === 0)
        : refuse('task-user-not-accepted', { restriction: ownerReason }).error;
    this.link = openTaskLink(hostContext.peers, hostContext.localHost, node, {
      receive: (message) => this.receive(message),
      onLost: (message) => this.handleLinkLoss(message),
      freeBytes: listener.freeBytes,
    });
  }

  get bufferedBytes(): number {
    return this.output.bufferedBytes + this.link.bufferedBytes;
  }

  /** Resolves when the node could begin at once, or with why it does not take it. */
  prepare(): Promise<Refusal | undefined> {
    // before it is told anything
    if (this.obstacle !== undefined) return Promise.resolve({ ...this.obstacle, kind: 'not-permitted' });
    this.link.send({ kind: 'prepare', start: this.start });
    return this.waitForReply('ready', READY_TIMEOUT_MS);
  }

  /** Brings a state from shortly before it begins; resolves when it is there. */
  precopy(state: Buffer): Promise<Refusal | undefined> {
    this.precopiedState = state;
    this.link.send({ kind: 'ahead', data: state });
    return this.waitForReply('ready', PRECOPY_TIMEOUT_MS);
  }

  /** Starts it from a state, or from the beginning; resolves when it runs. */
  startFrom(state: TaskState): Promise<Refusal | undefined> {
    const data = state.payloadAfter(this.precopiedState);
    this.precopiedState = undefined;
    this.link.send({ kind: 'begin', ...(data === undefined ? {} : { data }) });
    return this.waitForReply('began', START_TIMEOUT_MS);
  }

  /** Wants its state, which comes as a checkpoint; with `stop` it stands still after it. */
  requestCheckpoint(stop: boolean): void {
    this.link.send({ kind: 'due', stop });
  }

  /**
   * Wants its state, which comes as a checkpoint; it goes on, and that after it is what has changed since.
   */
  requestPrecopyCheckpoint(): void {
    this.link.send({ kind: 'soon' });
  }

  /** It goes on after it stood still. */
  resume(): void {
    this.link.send({ kind: 'resume' });
  }

  /** Whether it is to wait before it writes more. */
  setOutputPaused(stop: boolean): void {
    this.link.send({ kind: 'hold', stop });
  }

  /** Has it end as by this signal; it says so. */
  terminate(signal: string): void {
    this.link.send({ kind: 'end', signal });
  }

  /** Nothing of it is heard any more, and it does not go on. */
  close(): void {
    this.isClosed = true;
    this.link.close();
    this.settleAll(refuse('task-start-aborted').error);
  }

  private waitForReply(kind: TaskMessage['kind'], timeoutMs: number): Promise<Refusal | undefined> {
    return new Promise((resolve) => {
      const settle = (refusal: Refusal | undefined): void => {
        clearTimeout(timer);
        this.pendingReplies.delete(kind);
        resolve(refusal);
      };
      const timer = setTimeout(
        () => settle(refuse('task-node-timeout', { node: this.nodeName, seconds: timeoutMs / 1000 }).error),
        timeoutMs,
      );
      this.pendingReplies.set(kind, settle);
    });
  }

  private receive(message: TaskMessage): void {
    if (message.kind === 'code') return void this.link.send({ kind: 'code', data: this.bundle });
    const settle = this.pendingReplies.get(message.kind);
    if (settle !== undefined) return settle(undefined);
    if (message.kind === 'refused') return this.settleAll(refusalOf(message));
    if (message.kind === 'output') this.output.append(message.data ?? Buffer.alloc(0));
    this.listener.receive(message);
  }

  private handleLinkLoss(message: string): void {
    if (this.isClosed) return;
    const isAwaited = this.pendingReplies.size > 0; // whoever waits is told, and nobody twice
    this.settleAll(refuse('task-lost', { error: message }).error);
    this.close();
    if (!isAwaited) this.listener.onLost(message);
  }

  private settleAll(refusal: Refusal): void {
    for (const settle of [...this.pendingReplies.values()]) settle(refusal);
  }
}

// `figure`: the load that was too much.
function refusalOf({ refusalKind, refusalCode, text = '', value = 0 }: TaskMessage): Refusal {
  const received = decodeRefusal({ kind: refusalKind, code: refusalCode, message: text });
  return value > 0 ? { ...received, facts: { runnable: value } } : received;
}
