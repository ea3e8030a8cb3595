// One task at its home, which has its newest state, delivers its output once and has it go on elsewhere.
import { EventEmitter } from 'node:events';
import { refuse, type Refusal, type Result, type TaskStart__Output } from '../../../proto';
import { whyNotRestartable } from '../policy/task-loss';
import { TaskGeneration, type TaskHostContext } from './task-generation';
import { StateForwarder } from './task-state';
import { StateWait } from './task-state';
import { waitStatusOf, type MessageHandler, type TaskMessage } from './task-messages';
import { MEMORY_LIMIT_MESSAGE } from './task-memory';
import { TaskOutput } from './task-output';
import { TaskState } from './task-state';

const PRECOPY_THRESHOLD_BYTES = 4e6; // a state is sent ahead that would take longer to send than to send twice
const OUTPUT_CHECKPOINT_THRESHOLD_BYTES = 16 << 20; // so much output waits for a state before one is wanted out of turn
const MAX_BUFFERED_OUTPUT_BYTES = 256 << 20; // and with so much the task has forgotten its checkpoints

/** What krgrun hands over. */
export interface TaskLaunch {
  readonly start: TaskStart__Output;
  readonly bundle: Buffer;
  /** krgrun. */
  readonly send: MessageHandler;
  /** Where krgrun has one, the sealed state to begin from. */
  readonly state: Buffer | undefined;
  /** Whether krgrun keeps states. */
  readonly persistsState: boolean;
  /** How many bytes more its user may have in the agent's memory. */
  readonly freeBytes: () => number;
}

/** How a move went, in milliseconds. */
export interface TaskMigrationTimes {
  readonly downtimeMs: number;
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
  usage = { cpuMs: 0, rssBytes: 0 };
  private readonly startedAtMs = Date.now();
  private priorCpuMs = 0;
  private overdueSinceMs: number | undefined;
  private generationCounter = 0;
  private current: TaskGeneration | undefined;
  private readonly state: TaskState;
  private readonly stateForwarder: StateForwarder;
  private stateBytes = 0; // of the current incarnation's output, before its newest state
  private losses = 0;
  private isMigrating = false;
  private isClientBackpressured = false; // krgrun has not read yet what it was told
  private pendingStateBytes = 0; // of a state that waits for the output before it
  private hasEnded = false;
  private readonly stateWait = new StateWait();
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly hostContext: TaskHostContext,
    readonly launch: TaskLaunch,
  ) {
    super();
    this.state = new TaskState(launch.state);
    this.stateForwarder = new StateForwarder(launch.persistsState, launch.send);
  }

  /** Id of the node it runs on. */
  get node(): number {
    return this.current?.node ?? this.hostContext.peers.self.id;
  }

  get bufferedBytes(): number {
    return (
      this.launch.bundle.length +
      this.state.bufferedBytes +
      this.pendingStateBytes +
      (this.current?.bufferedBytes ?? 0)
    );
  }

  get cpuMs(): number {
    return this.priorCpuMs + this.usage.cpuMs;
  }

  /** For how long its state has been wanted in vain. */
  overdueMs(nowMs: number): number {
    return this.overdueSinceMs === undefined ? 0 : nowMs - this.overdueSinceMs;
  }

  /** Begins on a node; resolves when it runs there, or with why not. `limitRunnable`: see `next`. */
  async start(node: number, limitRunnable = 0): Promise<Refusal | undefined> {
    const nextGeneration = this.createGeneration(node, limitRunnable);
    const refusal = (await nextGeneration.prepare()) ?? (await this.commit(nextGeneration));
    if (refusal !== undefined) nextGeneration.close();
    return refusal;
  }

  // Decides which incarnation counts, before it begins, so that no message of it is lost. The one before
  // stands still or is gone; it counts again when this one does not begin.
  private async commit(nextGeneration: TaskGeneration): Promise<Refusal | undefined> {
    if (this.hasEnded) return refuse('task-exited').error;
    const before = { current: this.current, stateBytes: this.stateBytes };
    this.current = nextGeneration;
    this.stateBytes = this.pendingStateBytes = 0;
    const refusal = await nextGeneration.startFrom(this.state);
    if (refusal !== undefined) {
      Object.assign(this, before);
      return refusal;
    }
    before.current?.close();
    this.priorCpuMs = this.cpuMs;
    this.usage = { cpuMs: 0, rssBytes: 0 };
    this.overdueSinceMs = undefined;
    this.scheduleCheckpoint();
    return undefined;
  }

  // With `limitRunnable` the node refuses when it has more runnable tasks than that by now; 0: come what may.
  private createGeneration(node: number, limitRunnable: number): TaskGeneration {
    this.generationCounter += 1;
    const { bundle, freeBytes } = this.launch;
    const start = {
      ...this.launch.start,
      generation: this.generationCounter,
      migrations: this.nmigs + Number(this.current !== undefined),
      startTimeMs: this.startedAtMs,
      cpuMs: this.cpuMs,
      limitRunnable,
      from: this.node,
    };
    const output = new TaskOutput(start.checkpointMs > 0, (data) =>
      this.sendToClient({ kind: 'output', data }),
    );
    const nextGeneration: TaskGeneration = new TaskGeneration(this.hostContext, node, start, bundle, output, {
      receive: (message) =>
        nextGeneration === this.current ? this.receive(message, nextGeneration) : undefined,
      onLost: (message) => (nextGeneration === this.current ? void this.recover(message) : undefined),
      freeBytes,
    });
    return nextGeneration;
  }

  /** Has it go on elsewhere. When that fails it goes on where it was, from the same state. */
  async migrate(node: number, limitRunnable = 0): Promise<Result<TaskMigrationTimes>> {
    if (this.isMigrating) return refuse('migration-in-progress', { pid: this.launch.start.pid });
    if (node === this.node) return { ok: true, value: { downtimeMs: 0, totalMs: 0 } };
    this.isMigrating = true;
    const startMs = performance.now();
    const nextGeneration = this.createGeneration(node, limitRunnable);
    let refusal =
      (await nextGeneration.prepare()) ??
      (await this.precopyState(nextGeneration)) ??
      (await this.stateWait.wait(true, () => this.current?.requestCheckpoint(true)));
    const frozenAtMs = performance.now();
    if (refusal === undefined) {
      refusal = await this.commit(nextGeneration);
      if (refusal !== undefined) this.resumeAfterFreeze();
    }
    this.isMigrating = false;
    this.stateForwarder.forward(this.state);
    if (refusal === undefined) {
      this.nmigs += 1;
      return {
        ok: true,
        value: { downtimeMs: performance.now() - frozenAtMs, totalMs: performance.now() - startMs },
      };
    }
    nextGeneration.close();
    return { ok: false, error: refusal };
  }

  // After it stood still.
  private resumeAfterFreeze(): void {
    if (this.current?.isClosed === true)
      void this.recover("the task's node failed while the task was frozen");
    else this.current?.resume();
    this.scheduleCheckpoint();
  }

  // Most of a large state travels while the task still runs, so that it stands still for what has changed
  // since.
  private async precopyState(nextGeneration: TaskGeneration): Promise<Refusal | undefined> {
    if (this.state.bytes < PRECOPY_THRESHOLD_BYTES) return undefined;
    const refusal = await this.stateWait.wait(false, () => this.current?.requestPrecopyCheckpoint());
    const state = this.state.materialize();
    return refusal ?? (state === undefined ? undefined : nextGeneration.precopy(state));
  }

  private receive(message: TaskMessage, from: TaskGeneration): void {
    if (this.launch.freeBytes() < 0) return this.end({ kind: 'failed', text: MEMORY_LIMIT_MESSAGE });
    switch (message.kind) {
      case 'output':
        return this.checkBufferedOutput(from);
      case 'checkpoint':
        return this.awaitOutputBeforeState(message, from);
      case 'figures':
        return this.updateUsage(message);
      case 'done':
      case 'failed':
      case 'ended':
        return this.end(message);
      case 'late':
        this.overdueSinceMs = performance.now() - (message.value ?? 0);
        return;
      case 'progress':
        return this.updateProgress(message);
      case 'log':
        return this.sendToClient(message);
      default: // what only its beginning is answered with, and a task can say again and again
    }
  }

  // A state counts when all output before it is here.
  private awaitOutputBeforeState(message: TaskMessage, from: TaskGeneration): void {
    this.pendingStateBytes = message.data?.length ?? 0;
    from.output.whenReceived(message.outputBytes ?? 0, () => {
      this.pendingStateBytes = 0;
      if (from === this.current) this.acceptState(message, from);
    });
  }

  private updateProgress(message: TaskMessage): void {
    this.progress = message.value ?? 0;
    if (!this.isClientBackpressured) this.sendToClient(message); // else the next one says more
  }

  // While krgrun does not read, the task does not write.
  private sendToClient(message: TaskMessage): void {
    if (this.launch.send(message) !== false) return;
    this.isClientBackpressured = true;
    this.current?.setOutputPaused(true);
  }

  private updateUsage({ cpuMs = 0, rssBytes = 0 }: TaskMessage): void {
    this.usage = { cpuMs, rssBytes };
  }

  private checkBufferedOutput({ output }: TaskGeneration): void {
    if (output.bufferedBytes > MAX_BUFFERED_OUTPUT_BYTES)
      this.end({
        kind: 'failed',
        text: `the task wrote ${MAX_BUFFERED_OUTPUT_BYTES >> 20} MiB without reaching a checkpoint; output is buffered until then, so call ctx.checkpoint() more often`,
      });
    else if (output.bufferedBytes > OUTPUT_CHECKPOINT_THRESHOLD_BYTES && this.overdueSinceMs === undefined)
      this.requestCheckpoint();
  }

  private requestCheckpoint(): void {
    clearTimeout(this.timer);
    if (this.isMigrating) this.scheduleCheckpoint();
    else this.current?.requestCheckpoint(false);
  }

  private acceptState(
    { data = Buffer.alloc(0), outputBytes = 0, stop = false }: TaskMessage,
    { output }: TaskGeneration,
  ): void {
    if (!this.state.update(data)) return void this.recover("the task's node sent an invalid state");
    this.stateBytes = outputBytes;
    output.release(outputBytes);
    [this.losses, this.overdueSinceMs] = [0, undefined];
    const isAwaited = this.stateWait.onStateReceived(stop);
    if (!this.isMigrating) this.stateForwarder.forward(this.state); // else when it has moved
    if (!stop) this.scheduleCheckpoint();
    else if (!isAwaited) this.resumeAfterFreeze(); // the move was given up before
  }

  // From the newest state, here: of this node it is known that it lives.
  private async recover(message: string): Promise<void> {
    if (this.hasEnded) return;
    this.stateWait.finish(refuse('task-lost', { error: message }).error);
    const deliveredSinceCheckpoint = this.current?.output.deliveredAfter(this.stateBytes) ?? 0;
    const fatalReason = whyNotRestartable({ deliveredSinceCheckpoint, losses: this.losses });
    this.losses += 1;
    if (fatalReason !== undefined)
      return this.end({ kind: 'failed', text: `${message}; the task ${fatalReason}` });
    this.emit('note', `${message}; restarting locally from the latest checkpoint`);
    const refusal = await this.start(this.hostContext.peers.self.id);
    if (refusal !== undefined) void this.recover(refusal.message);
  }

  // The next state is wanted an interval after the last one came, however long that took.
  private scheduleCheckpoint(): void {
    const { checkpointMs } = this.launch.start;
    clearTimeout(this.timer);
    if (checkpointMs > 0 && !this.hasEnded)
      this.timer = setTimeout(() => this.requestCheckpoint(), checkpointMs);
  }

  /** Has it end as by this signal. */
  signal(signal: string): void {
    this.current?.terminate(signal);
  }

  /** Its user reads again. */
  onDrain(): void {
    this.isClientBackpressured = false;
    this.stateForwarder.onDrain();
    this.current?.setOutputPaused(false);
  }

  private end(message: TaskMessage): void {
    if (this.hasEnded) return;
    this.current?.output.release();
    this.launch.send(message);
    this.stateWait.finish(refuse('task-exited').error);
    this.close(waitStatusOf(message));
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
