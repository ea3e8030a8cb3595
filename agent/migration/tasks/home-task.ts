// Controls one task from its home node, the node where the user ran `krgrun --task`. A task is a JavaScript
// program that migrates by serializing its state at checkpoints. The home node stores the latest state,
// delivers the output to krgrun exactly once, migrates the task, and restarts the task after a node failure.
// Each run of the task on a node is a generation; see task-generation.ts.
import { EventEmitter } from 'node:events';
import { refuse, type Refusal, type Result, type TaskStart__Output } from '../../../proto';
import { detachedPrefix } from '../../../proto/detach';
import { isDelta } from '../../../task/delta';
import { MAX_TIMER_MS } from '../../platform/daemon/bounded-wait';
import { whyNotRestartable } from '../policy/task-loss';
import { TaskGeneration, type TaskHostContext } from './task-generation';
import { StateForwarder, StateWait, TaskState } from './task-state';
import { waitStatusOf, type MessageHandler, type TaskMessage } from './task-messages';
import { MEMORY_LIMIT_MESSAGE } from './task-memory';
import { TaskOutput } from './task-output';

// Larger states are pre-copied, because the downtime saved outweighs sending a state twice.
const PRECOPY_THRESHOLD_BYTES = 4e6;
const OUTPUT_CHECKPOINT_THRESHOLD_BYTES = 16 << 20; // This much buffered output triggers an early checkpoint.
// With this much buffered output, the task evidently never checkpoints, and is ended.
const MAX_BUFFERED_OUTPUT_BYTES = 256 << 20;
const MAX_FINAL_TEXT_CHARS = 1000;
const MAX_SIGNAL_CHARS = 16;

/** The task and the connection that krgrun provides at launch. */
export interface TaskLaunch {
  readonly start: TaskStart__Output;
  readonly bundle: Buffer;
  /** Sends a message to krgrun. */
  readonly send: MessageHandler;
  /** True if krgrun saves checkpoints to disk. */
  readonly persistsState: boolean;
  /** Returns the user's remaining quota of agent memory, in bytes. */
  readonly freeBytes: () => number;
}

/** The downtime and the total duration of a task's migration. */
export interface TaskMigrationTimes {
  readonly downtimeMs: number;
  readonly totalMs: number;
}

interface HomeTaskEvents {
  /**
   * The task ended with this wait(2) status. The status is undefined if the task was closed without reporting
   * a status, as when krgrun disconnects.
   */
  ended: [status: number | undefined];
  /** A message for the journal that a user or an administrator should see. */
  note: [text: string];
}

/**
 * The only authority on one task. A single process makes all decisions sequentially, so tasks need no commit
 * protocol.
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
  /** The open generations: the current one, those being started, and one being replaced. */
  private readonly generations = new Set<TaskGeneration>();
  /** The generations that become current again if their successor fails to start. */
  private readonly replaced = new Set<TaskGeneration | undefined>();
  private readonly state: TaskState;
  private readonly stateForwarder: StateForwarder;
  private checkpointOutputBytes = 0; // bytes of output that the current generation wrote before the latest checkpoint
  private losses = 0;
  private isMigrating = false;
  private isClientBehind = false; // krgrun has not read the queued messages
  private pendingStateBytes = 0; // size of a checkpoint that waits for the preceding output
  private pendingFullState: Buffer | undefined; // the latest waiting checkpoint with a full state
  private hasEnded = false;
  private readonly stateWait = new StateWait();
  private timer: NodeJS.Timeout | undefined;

  /** @param initialState the signed checkpoint to resume from, if krgrun has one */
  constructor(
    private readonly hostContext: TaskHostContext,
    readonly launch: TaskLaunch,
    initialState?: Buffer,
  ) {
    super();
    this.state = new TaskState(initialState);
    this.stateForwarder = new StateForwarder(launch.persistsState, launch.send, this.state);
  }

  /** The ID of the node on which the task runs. */
  get node(): number {
    return this.current?.node ?? this.hostContext.peers.self.id;
  }

  /** The memory that the task holds, apart from the messages that wait for krgrun. */
  get bufferedBytes(): number {
    const { buffers } = this;
    // A lost generation keeps its buffered output until another generation has started.
    return [...new Set([...this.generations, ...this.replaced, this.current])].reduce(
      (sum, generation) => sum + (generation?.bufferedBytes(buffers) ?? 0),
      this.launch.bundle.length + this.state.bufferedBytes + this.pendingStateBytes,
    );
  }

  /** The bundle and the state, which `bufferedBytes` includes, and which can also wait in a stream. */
  get buffers(): ReadonlySet<Buffer> {
    return new Set([this.launch.bundle, ...this.state.buffers]);
  }

  get cpuMs(): number {
    return this.priorCpuMs + this.usage.cpuMs;
  }

  /** Returns for how long a requested checkpoint has been overdue, or 0. */
  overdueMs(nowMs: number): number {
    return this.overdueSinceMs === undefined ? 0 : nowMs - this.overdueSinceMs;
  }

  /**
   * Starts the task on a node. Resolves with undefined once the task runs, or with a refusal.
   *
   * @param limitRunnable the node refuses if it has more runnable threads than this; 0 for no limit
   */
  async start(node: number, limitRunnable = 0): Promise<Refusal | undefined> {
    if (this.hasEnded) return refuse('task-exited').error;
    const nextGeneration = this.createGeneration(node, limitRunnable);
    const refusal = (await nextGeneration.prepare()) ?? (await this.commit(nextGeneration));
    if (refusal !== undefined) nextGeneration.close();
    return refusal;
  }

  // Makes `nextGeneration` current before starting it, so that none of its messages is lost. The previous
  // generation is paused or gone, and becomes current again if the start fails.
  private async commit(nextGeneration: TaskGeneration): Promise<Refusal | undefined> {
    if (this.hasEnded) return refuse('task-exited').error;
    const { current, checkpointOutputBytes, priorCpuMs, usage } = this;
    const before = { current, checkpointOutputBytes, priorCpuMs, usage };
    this.current = nextGeneration;
    // The new generation's periodic usage report can precede the reply to the start.
    this.priorCpuMs = this.cpuMs;
    this.usage = { cpuMs: 0, rssBytes: 0 };
    this.checkpointOutputBytes = this.pendingStateBytes = 0;
    this.pendingFullState = undefined;
    current?.output.stopWaiting();
    this.replaced.add(current);
    const refusal = await nextGeneration.startFrom(this.state);
    this.replaced.delete(current);
    if (refusal !== undefined) {
      Object.assign(this, before);
      current?.setOutputPaused(this.isClientBehind); // krgrun may have caught up meanwhile
      return refusal;
    }
    before.current?.close();
    this.overdueSinceMs = undefined;
    this.scheduleCheckpoint();
    return undefined;
  }

  // The node refuses the generation if the node has more than `limitRunnable` runnable threads; 0 means no
  // limit.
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
      receive: (message) => this.receive(message, nextGeneration),
      onLost: (message) => {
        if (nextGeneration === this.current) void this.recover(message);
        else this.stateWait.finish(refuse('task-lost', { error: message }).error); // a migration's target
      },
      onClosed: () => this.generations.delete(nextGeneration),
      freeBytes,
    });
    this.generations.add(nextGeneration);
    return nextGeneration;
  }

  /** Migrates a started task to `node`. On failure, the task resumes on its current node from the same state. */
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
    this.stateForwarder.forward();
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

  // Resumes a task that paused for a failed migration, or restarts the task if its node failed in the
  // meantime.
  private resumeAfterFreeze(): void {
    if (this.current?.isClosed === true)
      void this.recover("the task's node failed while the task was frozen");
    else this.current?.resume();
    this.scheduleCheckpoint();
  }

  // Sends a large state while the task still runs, so that only a delta is sent during the downtime.
  private async precopyState(nextGeneration: TaskGeneration): Promise<Refusal | undefined> {
    if (this.state.bytes < PRECOPY_THRESHOLD_BYTES) return undefined;
    const refusal = await this.stateWait.wait(false, () => this.current?.requestPrecopyCheckpoint());
    const state = this.state.materialize();
    return refusal ?? (state === undefined ? undefined : nextGeneration.precopy(state));
  }

  private receive(message: TaskMessage, from: TaskGeneration): void {
    if (this.launch.freeBytes() < 0) return this.end({ kind: 'failed', text: MEMORY_LIMIT_MESSAGE });
    // Any generation can write output, because the top level of a task's module runs before the start.
    if (message.kind === 'output') this.checkBufferedOutput(from);
    else if (from === this.current) this.handleEvent(message, from);
  }

  private handleEvent(message: TaskMessage, from: TaskGeneration): void {
    switch (message.kind) {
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
        return this.forwardLog(message);
      default: // Ignore the replies that belong to startup, which a task could send repeatedly.
    }
  }

  // A checkpoint takes effect only after all output written before the checkpoint has arrived. A newer
  // checkpoint replaces a waiting checkpoint, but a delta needs the waiting checkpoint as a base. Both wait
  // if a periodic checkpoint has ended the wait for the pre-copy checkpoint.
  private awaitOutputBeforeState(
    { data = Buffer.alloc(0), outputBytes = 0, stop = false }: TaskMessage,
    from: TaskGeneration,
  ): void {
    const base = isDelta(data) ? this.pendingFullState : undefined;
    this.pendingFullState = isDelta(data) ? base : data;
    this.pendingStateBytes = data.length + (base?.length ?? 0);
    from.output.whenReceived(outputBytes, () => {
      this.pendingStateBytes = 0;
      this.pendingFullState = undefined;
      if (from !== this.current) return;
      if (base !== undefined) this.state.update(base);
      this.acceptState({ data, outputBytes, stop }, from);
    });
  }

  private forwardLog({ data = Buffer.alloc(0) }: TaskMessage): void {
    this.sendToClient({ kind: 'log', data });
  }

  private updateProgress(message: TaskMessage): void {
    this.progress = Math.min(1, Math.max(0, message.value || 0));
    // While krgrun is behind, a later update replaces this one.
    if (!this.isClientBehind) this.sendToClient({ kind: 'progress', value: message.value ?? 0 });
  }

  // Applies backpressure: the task's output is paused while krgrun is not reading. A rootless agent can
  // ignore the pause, so the queued output counts against the user's quota. The quota counts only `data`, so a
  // received message is never queued as a whole.
  private sendToClient(message: TaskMessage): void {
    if (this.launch.send(message) !== false) return;
    this.isClientBehind = true;
    this.current?.setOutputPaused(true);
  }

  private updateUsage({ cpuMs = 0, rssBytes = 0 }: TaskMessage): void {
    this.usage = { cpuMs, rssBytes };
  }

  private checkBufferedOutput(from: TaskGeneration): void {
    const { bufferedBytes } = from.output;
    const needsCheckpoint = from === this.current && bufferedBytes > OUTPUT_CHECKPOINT_THRESHOLD_BYTES;
    if (bufferedBytes > MAX_BUFFERED_OUTPUT_BYTES)
      this.end({
        kind: 'failed',
        text: `the task wrote ${MAX_BUFFERED_OUTPUT_BYTES >> 20} MiB without reaching a checkpoint; output is buffered until then, so call ctx.checkpoint() more often`,
      });
    else if (needsCheckpoint && this.overdueSinceMs === undefined) this.requestCheckpoint();
  }

  private requestCheckpoint(): void {
    clearTimeout(this.timer);
    if (this.isMigrating) this.scheduleCheckpoint();
    else this.current?.requestCheckpoint(false);
  }

  private acceptState(
    { data, outputBytes, stop }: Required<Pick<TaskMessage, 'data' | 'outputBytes' | 'stop'>>,
    from: TaskGeneration,
  ): void {
    if (!this.state.update(data)) {
      from.close(); // each further invalid state would start another generation
      return void this.recover("the task's node sent an invalid state");
    }
    if (this.launch.freeBytes() < 0) return this.end({ kind: 'failed', text: MEMORY_LIMIT_MESSAGE });
    this.checkpointOutputBytes = outputBytes;
    from.output.release(outputBytes);
    [this.losses, this.overdueSinceMs] = [0, undefined];
    const isAwaited = this.stateWait.onStateReceived(stop);
    if (!this.isMigrating) this.stateForwarder.forward(); // migrate() forwards the state afterwards
    if (!stop) this.scheduleCheckpoint();
    else if (!isAwaited) this.resumeAfterFreeze(); // the migration was already aborted
  }

  // Restarts a lost task from the latest checkpoint on the home node, the only node known to be alive.
  private async recover(message: string): Promise<void> {
    if (this.hasEnded) return;
    this.stateWait.finish(refuse('task-lost', { error: message }).error);
    const deliveredSinceCheckpoint = this.current?.output.deliveredAfter(this.checkpointOutputBytes) ?? 0;
    const fatalReason = whyNotRestartable({ deliveredSinceCheckpoint, losses: this.losses });
    this.losses += 1;
    if (fatalReason !== undefined)
      return this.end({ kind: 'failed', text: `${message}; the task ${fatalReason}` });
    this.emit('note', `${message}; restarting locally from the latest checkpoint`);
    const refusal = await this.start(this.hostContext.peers.self.id);
    if (refusal !== undefined) void this.recover(refusal.message);
  }

  // The interval counts from the arrival of the previous checkpoint, however long that checkpoint took.
  private scheduleCheckpoint(): void {
    const { checkpointMs } = this.launch.start;
    clearTimeout(this.timer);
    if (checkpointMs > 0 && !this.hasEnded)
      this.timer = setTimeout(() => this.requestCheckpoint(), Math.min(checkpointMs, MAX_TIMER_MS));
  }

  /** Ends the task as if by the given signal. */
  signal(signal: string): void {
    this.current?.terminate(detachedPrefix(signal, MAX_SIGNAL_CHARS)); // the command may stay queued
  }

  /** Resumes the output after krgrun has read all pending data. */
  onDrain(): void {
    this.isClientBehind = false;
    this.stateForwarder.onDrain();
    this.current?.setOutputPaused(false);
  }

  // The quota does not count the text of a queued message, so only small fields are sent.
  private end({ kind, value = 0, signal = '', text = '' }: TaskMessage): void {
    if (this.hasEnded) return;
    this.current?.output.release();
    const message = {
      kind,
      value,
      signal: detachedPrefix(signal, MAX_SIGNAL_CHARS),
      text: detachedPrefix(text, MAX_FINAL_TEXT_CHARS),
    };
    this.launch.send(message);
    this.close(waitStatusOf(message));
  }

  /** Discards the task and emits `ended`. `status` is the wait(2) status, if the task itself exited. */
  close(status?: number): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    clearTimeout(this.timer);
    this.stateWait.finish(refuse('task-exited').error);
    for (const generation of this.generations) generation.close();
    this.emit('ended', status);
  }
}
