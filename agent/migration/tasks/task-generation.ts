// The home node's handle on one generation of a task. A task is a JavaScript program that migrates by
// serializing its state, and a generation is one run of the task on one node. This module prepares the node,
// starts the task there, and requests checkpoints. home-task.ts is the caller.
import { refuse, type Refusal, type TaskStart__Output } from '../../../proto';
import { decodeRefusal } from '../../../proto/errors';
import { foreignGroupReason, foreignUserReason } from '../../cluster/rpc/peer-authorization';
import { workerTargetRefusal } from '../../cluster/rpc/worker-placement';
import type { Peers } from '../../cluster/rpc/peers';
import type { TaskHost } from './task-host';
import { openTaskLink, type TaskLink } from './task-link';
import type { MessageHandler, TaskMessage } from './task-messages';
import type { TaskOutput } from './task-output';
import type { TaskState } from './task-state';

const READY_TIMEOUT_MS = 15_000; // covers starting a process and possibly sending the task's code
const PRECOPY_TIMEOUT_MS = 120_000; // covers the largest state on a slow network
const START_TIMEOUT_MS = 15_000;

/** Access to the nodes that can run tasks: the peers and this node. */
export interface TaskHostContext {
  readonly peers: Peers;
  readonly localHost: TaskHost;
  /** Returns a refusal if the user's account here permits no task on other nodes. Absent for a rootless agent. */
  readonly checkAccount?: (start: TaskStart__Output) => Promise<Refusal | undefined>;
}

/** Receives the events of a running generation. */
export interface GenerationListener {
  readonly receive: MessageHandler;
  /** Called when the node has failed or stopped responding. */
  readonly onLost: (message: string) => void;
  readonly onClosed: () => void;
  /** Returns how many more bytes may be buffered for the generation. */
  readonly freeBytes: () => number;
}

/** One run of a task on one node, as seen from the task's home node. */
export class TaskGeneration {
  private readonly nodeName: string;
  private readonly obstacle: Refusal | undefined;
  private readonly link: TaskLink;
  private readonly pendingReplies = new Map<TaskMessage['kind'], (refusal: Refusal | undefined) => void>();
  private precopiedState: Buffer | undefined;
  private hasSentCode = false;
  isClosed = false;

  constructor(
    private readonly hostContext: TaskHostContext,
    readonly node: number,
    readonly start: TaskStart__Output,
    private readonly bundle: Buffer,
    readonly output: TaskOutput,
    private readonly listener: GenerationListener,
  ) {
    this.nodeName = hostContext.peers.name(node);
    const target = hostContext.peers.members.find(({ id }) => id === node);
    const ownerReason = foreignUserReason(start, target?.owner) ?? foreignGroupReason(start, target?.owner);
    this.obstacle =
      ownerReason === undefined
        ? target && workerTargetRefusal(hostContext.peers, target, 'task')
        : refuse('task-user-not-accepted', { restriction: ownerReason }).error;
    this.link = openTaskLink(hostContext.peers, hostContext.localHost, node, {
      receive: (message) => this.receive(message),
      onLost: (message) => this.handleLinkLoss(message),
      freeBytes: listener.freeBytes,
    });
  }

  /** Returns the memory that the generation holds, without the buffers that the caller has `counted` already. */
  bufferedBytes(counted: ReadonlySet<Buffer>): number {
    const { precopiedState: state, output, link } = this;
    return state === undefined || counted.has(state)
      ? output.bufferedBytes + link.bufferedBytes(counted)
      : state.length + this.bufferedBytes(new Set([...counted, state]));
  }

  /**
   * Asks the node to load the program. Resolves with undefined when the node is ready to start the task, or
   * with a refusal.
   */
  async prepare(): Promise<Refusal | undefined> {
    // Refuse before sending any of the task's data to the node.
    if (this.obstacle !== undefined) return { ...this.obstacle, kind: 'not-permitted' };
    const { checkAccount, peers } = this.hostContext;
    const ready = this.waitForReply('ready', READY_TIMEOUT_MS); // also settles if the link closes meanwhile
    const denial = this.node === peers.self.id ? undefined : checkAccount && (await checkAccount(this.start));
    if (denial !== undefined) this.settleAll(denial);
    else if (!this.isClosed) this.link.send({ kind: 'prepare', start: this.start });
    return ready;
  }

  /** Sends a recent state ahead of the start. Resolves when the node has received the state. */
  precopy(state: Buffer): Promise<Refusal | undefined> {
    if (!this.isClosed) this.precopiedState = state;
    this.link.send({ kind: 'ahead', data: state });
    return this.waitForReply('ready', PRECOPY_TIMEOUT_MS);
  }

  /**
   * Starts the task from `state`, or from the beginning if there is no checkpoint yet. Resolves when the task
   * runs.
   */
  startFrom(state: TaskState): Promise<Refusal | undefined> {
    const data = state.payloadAfter(this.precopiedState);
    this.precopiedState = undefined;
    this.link.send({ kind: 'begin', ...(data === undefined ? {} : { data }) });
    return this.waitForReply('began', START_TIMEOUT_MS);
  }

  /**
   * Requests the task's state, which arrives in a `checkpoint` message. With `stop`, the task pauses after
   * the checkpoint.
   */
  requestCheckpoint(stop: boolean): void {
    this.link.send({ kind: 'due', stop });
  }

  /**
   * Requests a checkpoint for pre-copy. The task keeps running, and the next checkpoint may be a delta
   * against this one.
   */
  requestPrecopyCheckpoint(): void {
    this.link.send({ kind: 'soon' });
  }

  /** Resumes a task that paused after a checkpoint. */
  resume(): void {
    this.link.send({ kind: 'resume' });
  }

  /** Pauses or resumes reading the task's output, for backpressure. */
  setOutputPaused(stop: boolean): void {
    this.link.send({ kind: 'hold', stop });
  }

  /** Ends the task as if by the given signal. The node confirms with a final message. */
  terminate(signal: string): void {
    this.link.send({ kind: 'end', signal });
  }

  /** Closes the link, which kills this run of the task. No further messages are delivered. */
  close(): void {
    this.isClosed = true;
    this.precopiedState = undefined;
    this.link.close();
    this.listener.onClosed();
    this.settleAll(refuse('task-start-aborted').error);
  }

  private waitForReply(kind: TaskMessage['kind'], timeoutMs: number): Promise<Refusal | undefined> {
    if (this.isClosed) return Promise.resolve(refuse('task-start-aborted').error);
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
    if (message.kind === 'code') return this.sendCode();
    const settle = this.pendingReplies.get(message.kind);
    if (settle !== undefined) return settle(undefined);
    if (message.kind === 'refused') return this.settleAll(refusalOf(message));
    if (message.kind === 'output') this.output.append(message.data ?? Buffer.alloc(0));
    this.listener.receive(message);
  }

  // The request is tiny and the bundle may be large, so a repeated request gets no reply.
  private sendCode(): void {
    if (!this.hasSentCode) this.link.send({ kind: 'code', data: this.bundle });
    this.hasSentCode = true;
  }

  private handleLinkLoss(message: string): void {
    if (this.isClosed) return;
    // report the loss once: to a pending call, or else to the listener
    const isAwaited = this.pendingReplies.size > 0;
    this.settleAll(refuse('task-lost', { error: message }).error);
    this.close();
    if (!isAwaited) this.listener.onLost(message);
  }

  private settleAll(refusal: Refusal): void {
    for (const settle of [...this.pendingReplies.values()]) settle(refusal);
  }
}

// A nonzero `value` is the node's count of runnable threads, which exceeded the limit.
function refusalOf({ refusalKind, refusalCode, text = '', value = 0 }: TaskMessage): Refusal {
  const received = decodeRefusal({ kind: refusalKind, code: refusalCode, message: text });
  return value > 0 ? { ...received, facts: { runnable: value } } : received;
}
