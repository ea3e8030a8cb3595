// One run of a task on the node that executes the task. A task is a JavaScript program that migrates by
// serializing its state. This module translates between the messages of the task's home node and the runner,
// the child process that runs the user's code (task/runner.ts). The runner is killed when the stream to the
// home node closes.
import { getPriority, setPriority } from 'node:os';
import { isDelta } from '../../../task/delta';
import { TaskRunner } from '../../../task/runner';
import { refuse, type Refusal, type Result, type TaskStart__Output } from '../../../proto';
import { attempt } from '../../platform/linux/proc/proc';
import { failure } from '../../../proto/errors';
import { QUEUED_MESSAGE_BYTES } from './task-memory';
import { awaitUserTurn } from '../../cluster/rpc/fair-queue';
import { ChunkReader, type MessageHandler, type TaskMessage } from './task-messages';
import { RUN_AS_VARIABLE_PREFIX, type RunAsCommand } from './task-credentials';

// Under a rootless agent, tasks run at a lower priority than the machine's user and the agent. Without root,
// the agent has no other way to get priority over its tasks.
const NICE_INCREMENT = 5;
const GRACE_MS = 2000; // time for a signaled task to exit voluntarily
const EMPTY = Buffer.alloc(0);
const MAX_FIRST_MESSAGE_BYTES = 1 << 20; // the first message identifies the user whose quota applies
const UNKNOWN_UID = -1;
const MAX_BUNDLE_BYTES = 64 << 20; // the main thread hashes a bundle in one step
const MAX_STARTUP_ERROR_CHARS = 500;

/** Who wants no more output: the home node, or the connection to the home node. */
type PauseReason = 'home' | 'line';

/** Identifies a bundle by its user and its SHA-256 hash, so that a hash gives no access to another user's code. */
export type BundleKey = Pick<TaskStart__Output, 'uid' | 'hash'>;

/** This node's cache of bundled task programs. */
export interface BundleCache {
  get(key: BundleKey): Buffer | undefined;
  /** Returns false if `code` does not match the key's hash. */
  store(key: BundleKey, code: Buffer): boolean;
}

/** A task's resource usage on this node. */
export interface TaskUsage {
  readonly cpuMs: number;
  readonly rssBytes: number;
  /** The average number of CPUs used during the last second. */
  readonly cpus: number;
  /** The monotonic time of the measurement. */
  readonly atMs: number;
}

/** The services that the hosting node provides to a task. */
export interface TaskEnvironment {
  /** Undefined under a rootless agent, whose tasks run with the agent's own credentials. */
  readonly runAsCommand: RunAsCommand | undefined;
  /** Returns the task with its credentials on this node, or a refusal. Undefined under a rootless agent. */
  readonly authorizeUser: ((start: TaskStart__Output) => Promise<Result<TaskStart__Output>>) | undefined;
  /** Returns a refusal if this node does not accept the task. */
  checkAdmission(start: TaskStart__Output): Refusal | undefined;
  /** Called when the task has started to run. */
  onStarted(start: TaskStart__Output): void;
  /** Returns the user's remaining quota of agent memory, in bytes. */
  freeBytesFor(uid: number): number;
}

/** A task that runs on this node. Timestamps are monotonic. */
export interface RunningTask {
  readonly start: TaskStart__Output;
  /** The PID of the runner process. */
  readonly outerPid: number;
  readonly runningSinceMs: number;
  /** The size of the latest full checkpoint. */
  readonly stateBytes: number;
  /** When the overdue checkpoint was requested; undefined if no checkpoint is overdue. */
  readonly overdueSinceMs: number | undefined;
  readonly usage: TaskUsage;
}

/** Executes the home node's commands for one run of a task, and reports the runner's events back. */
export class HostedTask {
  start: TaskStart__Output | undefined;
  usage: TaskUsage = { cpuMs: 0, rssBytes: 0, cpus: 0, atMs: performance.now() };
  private runningSinceMs: number | undefined;
  private stateBytes = 0;
  private overdueSinceMs: number | undefined;
  private runner: TaskRunner | undefined;
  private isClosed = false;
  private isPreparing = false;
  /** A refusal ends the run. Further replies would only queue up if the home node does not read them. */
  private isRefused = false;
  /** The beginning of the runner's stderr, which explains a runner that exits before the task starts. */
  private startupError = '';
  /** Reassembles the chunked messages from a home node other than this node. */
  readonly chunks: ChunkReader = new ChunkReader(
    (message) => this.receive(message),
    () =>
      this.start === undefined
        ? MAX_FIRST_MESSAGE_BYTES - this.chunks.bufferedBytes
        : this.environment.freeBytesFor(this.uid),
  );
  private readonly pauseReasons = new Set<PauseReason>();
  private finalMessage: TaskMessage | undefined;
  private readonly commandHandlers: Partial<Record<TaskMessage['kind'], (message: TaskMessage) => void>> = {
    prepare: ({ start }) => this.prepare(start),
    code: ({ data = EMPTY }) => this.receiveBundle(data),
    ahead: ({ data = EMPTY }) => this.runner?.precopy(data),
    begin: ({ data = EMPTY }) => this.runner?.begin(data.length === 0 ? undefined : data),
    soon: () => this.runner?.requestCheckpoint('soon', false),
    due: ({ stop = false }) => this.runner?.requestCheckpoint(stop ? 'move' : 'periodic', stop),
    resume: () => this.runner?.resume(),
    hold: ({ stop = false }) => this.setOutputPaused('home', stop),
    end: ({ signal }) => this.runner?.abort(signal as NodeJS.Signals, GRACE_MS),
  };

  constructor(
    private readonly bundles: BundleCache,
    private readonly sendToHome: MessageHandler,
    private readonly environment: TaskEnvironment,
  ) {}

  get uid(): number {
    return this.start?.uid ?? UNKNOWN_UID;
  }

  get bufferedBytes(): number {
    const { bufferedBytes = 0, queuedWrites = 0 } = this.runner ?? {};
    return this.chunks.bufferedBytes + bufferedBytes + queuedWrites * QUEUED_MESSAGE_BYTES;
  }

  /** The PID of the runner process. */
  get processId(): number | undefined {
    return this.runner?.pid;
  }

  /** Undefined until the task has started to run. */
  get runningInfo(): RunningTask | undefined {
    const { start, processId: outerPid, runningSinceMs, stateBytes, overdueSinceMs, usage } = this;
    return start === undefined || outerPid === undefined || runningSinceMs === undefined
      ? undefined
      : { start, outerPid, runningSinceMs, stateBytes, overdueSinceMs, usage };
  }

  receive(message: TaskMessage): void {
    // The peer chooses `kind`, which must not select an inherited property such as `constructor`.
    if (this.isClosed || this.isRefused || !Object.hasOwn(this.commandHandlers, message.kind)) return;
    this.commandHandlers[message.kind]?.(message);
  }

  // Starts the runner and evaluates the program before the state arrives, to minimize the downtime.
  private prepare(start: TaskStart__Output | undefined): void {
    if (start === undefined || this.isPreparing)
      return void this.sendRefusal(refuse('invalid-task-start').error);
    this.isPreparing = true;
    const { authorizeUser } = this.environment;
    if (authorizeUser === undefined) return this.admit(start, undefined);
    authorizeUser(start)
      .then(async (authorized) => {
        // Many tasks can wait for one check, and the start of each runner blocks the agent.
        if (authorized.ok && !this.isClosed) await awaitUserTurn(start.uid);
        if (this.isClosed) return;
        if (authorized.ok) this.admit(authorized.value, undefined);
        else this.admit(start, authorized.error);
      })
      .catch((error: unknown) => this.sendRefusal(failure('cannot start the task', error)));
  }

  private admit(start: TaskStart__Output, denial: Refusal | undefined): void {
    const refusal = denial ?? this.environment.checkAdmission(start);
    if (refusal !== undefined)
      return void this.send({
        kind: 'refused',
        refusalKind: refusal.kind,
        refusalCode: refusal.code,
        text: refusal.message,
        value: Number(refusal.facts?.runnable ?? 0),
      });
    this.start = start;
    this.runner = this.spawnRunner(start);
    const code = this.bundles.get(start);
    if (code === undefined) this.send({ kind: 'code' });
    else this.load(start, code);
  }

  private sendRefusal({ kind, code, message }: Refusal): void {
    this.send({ kind: 'refused', refusalKind: kind, refusalCode: code, text: message });
  }

  private receiveBundle(code: Buffer): void {
    if (code.length > MAX_BUNDLE_BYTES)
      this.sendRefusal(refuse('task-bundle-too-large', { limitMiB: MAX_BUNDLE_BYTES >> 20 }).error);
    else if (this.start !== undefined && this.bundles.store(this.start, code)) this.load(this.start, code);
    else this.sendRefusal(refuse('task-bundle-mismatch').error);
  }

  private load(
    { hash, args, generation, key, file, directory, directoryOwner }: TaskStart__Output,
    code: Buffer,
  ): void {
    this.runner?.load({ code, hash, name: file, args, generation, key, directory, directoryOwner });
  }

  private markStarted(): void {
    this.runningSinceMs = performance.now();
    if (this.start !== undefined) this.environment.onStarted(this.start);
    this.send({ kind: 'began' });
  }

  private spawnRunner(start: TaskStart__Output): TaskRunner {
    const { runAsCommand } = this.environment;
    const runner = new TaskRunner({
      commandPrefix: runAsCommand?.(start) ?? [],
      variablePrefix: runAsCommand === undefined ? '' : RUN_AS_VARIABLE_PREFIX,
      stdio: ['ignore', 'pipe', 'pipe'],
      env: start.environment,
      detached: true, // a signal to the task's process group must not reach the agent
      freeBytes: () => this.environment.freeBytesFor(start.uid),
    });
    const { pid } = runner;
    if (runAsCommand === undefined && pid !== undefined)
      attempt(() => setPriority(pid, getPriority() + NICE_INCREMENT));
    runner.on('ready', () => this.send({ kind: 'ready' }));
    runner.on('began', () => this.markStarted());
    runner.on('checkpoint', ({ sealed, outputBytes, isStopped }) => {
      this.overdueSinceMs = undefined;
      if (!isDelta(sealed)) this.stateBytes = sealed.length;
      this.send({ kind: 'checkpoint', data: sealed, outputBytes, stop: isStopped });
    });
    runner.on('progress', ({ fraction }) => this.send({ kind: 'progress', value: fraction }));
    runner.on('late', ({ ms }) => {
      this.overdueSinceMs = performance.now() - ms;
      this.send({ kind: 'late', value: ms });
    });
    runner.on('done', () => (this.finalMessage = { kind: 'done' }));
    runner.on('failed', ({ message, began: hasStarted, signal }) => {
      if (hasStarted)
        // The runner has already written the error to stderr.
        this.finalMessage = signal === undefined ? { kind: 'failed' } : { kind: 'ended', signal };
      else this.send({ kind: 'refused', text: message });
    });
    runner.on('exit', (code, signal) => this.reportExit(code, signal));
    runner.process.stdout?.on('data', (data: Buffer) => this.send({ kind: 'output', data }));
    runner.process.stderr?.on('data', (data: Buffer) => {
      if (this.startupError.length < MAX_STARTUP_ERROR_CHARS)
        this.startupError += data.toString('utf8', 0, MAX_STARTUP_ERROR_CHARS);
      this.send({ kind: 'log', data });
    });
    return runner;
  }

  // Until the task has started, the home node waits for a reply, so an exit is reported as a refusal.
  private reportExit(code: number | null, signal: NodeJS.Signals | null): void {
    const text = `the task's process ${signal ? `was killed by ${signal}` : 'exited unexpectedly'}`;
    if (this.runningSinceMs !== undefined || this.finalMessage !== undefined)
      return this.send({ value: code ?? 1, ...(this.finalMessage ?? { kind: 'failed', text }) });
    const stderr = this.startupError.replace(/\s+/g, ' ').trim();
    this.sendRefusal(refuse('task-startup-failed', { error: stderr === '' ? text : stderr }).error);
  }

  // Applies backpressure. If the task writes faster than the connection to the home node can carry, the agent
  // stops reading both the output and the runner's messages.
  private send(message: TaskMessage): void {
    this.isRefused ||= message.kind === 'refused';
    if (this.sendToHome(message) === false) this.setOutputPaused('line', true);
  }

  /** Called when all data queued for the home node has been sent. */
  onDrain(): void {
    this.setOutputPaused('line', false);
  }

  private setOutputPaused(reason: PauseReason, isPaused: boolean): void {
    if (isPaused) this.pauseReasons.add(reason);
    else this.pauseReasons.delete(reason);
    const { stdout, stderr } = this.runner?.process ?? {};
    for (const stream of [stdout, stderr])
      if (this.pauseReasons.size > 0) stream?.pause();
      else stream?.resume();
    this.runner?.setReading(!this.pauseReasons.has('line'));
  }

  /** Kills the task, because the home node has ended this run or has disconnected. */
  close(): void {
    this.isClosed = true;
    this.chunks.close();
    this.runner?.discard();
    this.runner = undefined; // may hold most of a checkpoint
  }
}
