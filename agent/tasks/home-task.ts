// One task at its home, which has its newest state, delivers its output once and has it go on elsewhere.
import { EventEmitter } from 'node:events';
import { legacyRefuse, type Refusal, type Result, type TaskStart__Output } from '../../proto';
import { whyLost } from '../../scheduler/transfer/task-loss';
import { Incarnation, type Hosts } from './incarnation';
import { StateKeeper } from './task-state';
import { StateWait } from './task-state';
import { statusOf, type MessageHandler, type TaskMessage } from './task-messages';
import { NO_MEMORY } from './task-memory';
import { TaskOutput } from './task-output';
import { TaskState } from './task-state';

const LARGE_BYTES = 4e6; // a state is sent ahead that would take longer to send than to send twice
const MUCH_BYTES = 16 << 20; // so much output waits for a state before one is wanted out of turn
const MOST_BYTES = 256 << 20; // and with so much the task has forgotten its checkpoints

/** What krgrun hands over. */
export interface Launched {
  readonly start: TaskStart__Output;
  readonly bundle: Buffer;
  /** krgrun. */
  readonly send: MessageHandler;
  /** Where krgrun has one, the sealed state to begin from. */
  readonly state: Buffer | undefined;
  /** Whether krgrun keeps states. */
  readonly isKept: boolean;
  /** How many bytes more its user may have in the agent's memory. */
  readonly room: () => number;
}

/** How a move went, in milliseconds. */
export interface MovedTask {
  readonly frozenMs: number;
  readonly totalMs: number;
}

interface HomeTaskEvents {
  /** With its status as wait(2) has it; undefined when its krgrun is gone, and nobody was told one. */
  ended: [status: number | undefined];
  /** Something its user or an administrator should know. */
  note: [text: string];
}

/**
 * Everything about a task is decided here, by one process and in turn, so that there is nothing to agree on.
 */
export class HomeTask extends EventEmitter<HomeTaskEvents> {
  nmigs = 0;
  progress = 0;
  figures = { cpuMs: 0, rssBytes: 0 };
  private readonly bornMs = Date.now();
  private cpuMsBefore = 0;
  private lateSinceMs: number | undefined;
  private number = 0;
  private current: Incarnation | undefined;
  private readonly state: TaskState;
  private readonly keeper: StateKeeper;
  private stateBytes = 0; // of the current incarnation's output, before its newest state
  private losses = 0;
  private isMoving = false;
  private isSlow = false; // krgrun has not read yet what it was told
  private comingBytes = 0; // of a state that waits for the output before it
  private hasEnded = false;
  private readonly arrival = new StateWait();
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly hosts: Hosts,
    readonly launched: Launched,
  ) {
    super();
    this.state = new TaskState(launched.state);
    this.keeper = new StateKeeper(launched.isKept, launched.send);
  }

  /** Id of the node it runs on. */
  get node(): number {
    return this.current?.node ?? this.hosts.peers.self.id;
  }

  get heldBytes(): number {
    return (
      this.launched.bundle.length + this.state.heldBytes + this.comingBytes + (this.current?.heldBytes ?? 0)
    );
  }

  get cpuMs(): number {
    return this.cpuMsBefore + this.figures.cpuMs;
  }

  /** For how long its state has been wanted in vain. */
  lateMs(nowMs: number): number {
    return this.lateSinceMs === undefined ? 0 : nowMs - this.lateSinceMs;
  }

  /** Begins on a node; resolves when it runs there, or with why not. `limitRunnable`: see `next`. */
  async begin(node: number, limitRunnable = 0): Promise<Refusal | undefined> {
    const next = this.next(node, limitRunnable);
    const refusal = (await next.ready()) ?? (await this.commit(next));
    if (refusal !== undefined) next.close();
    return refusal;
  }

  // Decides which incarnation counts, before it begins, so that no message of it is lost. The one before
  // stands still or is gone; it counts again when this one does not begin.
  private async commit(next: Incarnation): Promise<Refusal | undefined> {
    if (this.hasEnded) return legacyRefuse('not-found', 'it has ended').error;
    const before = { current: this.current, stateBytes: this.stateBytes };
    this.current = next;
    this.stateBytes = this.comingBytes = 0;
    const refusal = await next.begin(this.state);
    if (refusal !== undefined) {
      Object.assign(this, before);
      return refusal;
    }
    before.current?.close();
    this.cpuMsBefore = this.cpuMs;
    this.figures = { cpuMs: 0, rssBytes: 0 };
    this.lateSinceMs = undefined;
    this.arm();
    return undefined;
  }

  // With `limitRunnable` the node refuses when it has more runnable tasks than that by now; 0: come what may.
  private next(node: number, limitRunnable: number): Incarnation {
    this.number += 1;
    const { bundle, room } = this.launched;
    const start = {
      ...this.launched.start,
      incarnation: this.number,
      moves: this.nmigs + Number(this.current !== undefined),
      bornMs: this.bornMs,
      cpuMs: this.cpuMs,
      limitRunnable,
      from: this.node,
    };
    const output = new TaskOutput(start.checkpointMs > 0, (data) => this.tell({ kind: 'output', data }));
    const next: Incarnation = new Incarnation(this.hosts, node, start, bundle, output, {
      receive: (message) => (next === this.current ? this.receive(message, next) : undefined),
      lost: (sentence) => (next === this.current ? void this.recover(sentence) : undefined),
      room,
    });
    return next;
  }

  /** Has it go on elsewhere. When that fails it goes on where it was, from the same state. */
  async move(node: number, limitRunnable = 0): Promise<Result<MovedTask>> {
    if (this.isMoving) return legacyRefuse('busy', 'another move of it is under way');
    if (node === this.node) return { ok: true, value: { frozenMs: 0, totalMs: 0 } };
    this.isMoving = true;
    const beganMs = performance.now();
    const next = this.next(node, limitRunnable);
    let refusal =
      (await next.ready()) ??
      (await this.sendAhead(next)) ??
      (await this.arrival.begin(true, () => this.current?.due(true)));
    const stoppedMs = performance.now();
    if (refusal === undefined) {
      refusal = await this.commit(next);
      if (refusal !== undefined) this.goOn();
    }
    this.isMoving = false;
    this.keeper.hand(this.state);
    if (refusal === undefined) {
      this.nmigs += 1;
      return {
        ok: true,
        value: { frozenMs: performance.now() - stoppedMs, totalMs: performance.now() - beganMs },
      };
    }
    next.close();
    return { ok: false, error: refusal };
  }

  // After it stood still.
  private goOn(): void {
    if (this.current?.isClosed === true) void this.recover('its node was lost while it stood still');
    else this.current?.resume();
    this.arm();
  }

  // Most of a large state travels while the task still runs, so that it stands still for what has changed
  // since.
  private async sendAhead(next: Incarnation): Promise<Refusal | undefined> {
    if (this.state.bytes < LARGE_BYTES) return undefined;
    const refusal = await this.arrival.begin(false, () => this.current?.soon());
    const state = this.state.whole();
    return refusal ?? (state === undefined ? undefined : next.ahead(state));
  }

  private receive(message: TaskMessage, from: Incarnation): void {
    if (this.launched.room() < 0) return this.end({ kind: 'failed', text: NO_MEMORY });
    switch (message.kind) {
      case 'output':
        return this.lookAtHeld(from);
      case 'checkpoint':
        return this.expect(message, from);
      case 'figures':
        return this.count(message);
      case 'done':
      case 'failed':
      case 'ended':
        return this.end(message);
      case 'late':
        this.lateSinceMs = performance.now() - (message.figure ?? 0);
        return;
      case 'progress':
        return this.advance(message);
      case 'log':
        return this.tell(message);
      default: // what only its beginning is answered with, and a task can say again and again
    }
  }

  // A state counts when all output before it is here.
  private expect(message: TaskMessage, from: Incarnation): void {
    this.comingBytes = message.data?.length ?? 0;
    from.output.when(message.outputBytes ?? 0, () => {
      this.comingBytes = 0;
      if (from === this.current) this.keep(message, from);
    });
  }

  private advance(message: TaskMessage): void {
    this.progress = message.figure ?? 0;
    if (!this.isSlow) this.tell(message); // else the next one says more
  }

  // While krgrun does not read, the task does not write.
  private tell(message: TaskMessage): void {
    if (this.launched.send(message) !== false) return;
    this.isSlow = true;
    this.current?.hold(true);
  }

  private count({ cpuMs = 0, rssBytes = 0 }: TaskMessage): void {
    this.figures = { cpuMs, rssBytes };
  }

  private lookAtHeld({ output }: Incarnation): void {
    if (output.heldBytes > MOST_BYTES)
      this.end({
        kind: 'failed',
        text: `it wrote ${MOST_BYTES >> 20} MiB without coming to a checkpoint, before which nothing is delivered`,
      });
    else if (output.heldBytes > MUCH_BYTES && this.lateSinceMs === undefined) this.wantState();
  }

  private wantState(): void {
    clearTimeout(this.timer);
    if (this.isMoving) this.arm();
    else this.current?.due(false);
  }

  private keep(
    { data = Buffer.alloc(0), outputBytes = 0, stop = false }: TaskMessage,
    { output }: Incarnation,
  ): void {
    if (!this.state.take(data)) return void this.recover('its node sent what is no state of it');
    this.stateBytes = outputBytes;
    output.release(outputBytes);
    [this.losses, this.lateSinceMs] = [0, undefined];
    const isAwaited = this.arrival.came(stop);
    if (!this.isMoving) this.keeper.hand(this.state); // else when it has moved
    if (!stop) this.arm();
    else if (!isAwaited) this.goOn(); // the move was given up before
  }

  // From the newest state, here: of this node it is known that it lives.
  private async recover(sentence: string): Promise<void> {
    if (this.hasEnded) return;
    this.arrival.end(legacyRefuse('unreachable', sentence).error);
    const deliveredSince = this.current?.output.deliveredBehind(this.stateBytes) ?? 0;
    const why = whyLost({ deliveredSince, losses: this.losses });
    this.losses += 1;
    if (why !== undefined) return this.end({ kind: 'failed', text: `${sentence}; the task ${why}` });
    this.emit('note', `${sentence}; it goes on here from its newest state`);
    const refusal = await this.begin(this.hosts.peers.self.id);
    if (refusal !== undefined) void this.recover(refusal.sentence);
  }

  // The next state is wanted an interval after the last one came, however long that took.
  private arm(): void {
    const { checkpointMs } = this.launched.start;
    clearTimeout(this.timer);
    if (checkpointMs > 0 && !this.hasEnded) this.timer = setTimeout(() => this.wantState(), checkpointMs);
  }

  /** Has it end as by this signal. */
  signal(signal: string): void {
    this.current?.end(signal);
  }

  /** Its user reads again. */
  drained(): void {
    this.isSlow = false;
    this.keeper.drained();
    this.current?.hold(false);
  }

  private end(message: TaskMessage): void {
    if (this.hasEnded) return;
    this.current?.output.release();
    this.launched.send(message);
    this.arrival.end(legacyRefuse('not-found', 'it has ended').error);
    this.close(statusOf(message));
  }

  /** Nobody waits for it any more. `status`: how it ended, when it did. */
  close(status?: number): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    clearTimeout(this.timer);
    this.current?.close();
    this.emit('ended', status);
  }
}
