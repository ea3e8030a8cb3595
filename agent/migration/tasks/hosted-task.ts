// One incarnation of a task on the node where it runs, between the messages of its home and the process that
// computes (task/runner.ts). It ends with the stream to its home.
import { getPriority, setPriority } from 'node:os';
import { isDelta } from '../../../task/delta';
import { TaskRunner } from '../../../task/runner';
import { refuse, type Refusal, type TaskStart__Output } from '../../../proto';
import { attempt } from '../../platform/linux/proc/proc';
import { ChunkReader, type MessageHandler, type TaskMessage } from './task-messages';
import type { RunAsCommand } from './task-credentials';

// than the agent, which has no other precedence where nobody is root, and than whoever works at that machine
const NICE_INCREMENT = 5;
const GRACE_MS = 2000; // for a task to end by itself
const EMPTY = Buffer.alloc(0);
const MAX_FIRST_MESSAGE_BYTES = 1 << 20; // the first message says whose task it is
const UNKNOWN_UID = -1;

/** The bundles that are here, by their hashes. */
export interface BundleCache {
  get(hash: string): Buffer | undefined;
  /** False: this is not what has that hash. */
  store(hash: string, code: Buffer): boolean;
}

/** What it has used here by now. */
export interface TaskUsage {
  readonly cpuMs: number;
  readonly rssBytes: number;
  /** CPUs, over the last second. */
  readonly cpus: number;
  /** When these figures were read, monotonic. */
  readonly atMs: number;
}

/** Where it runs. */
export interface TaskEnvironment {
  readonly runAsCommand: RunAsCommand;
  /** Why this node does not take it. */
  checkAdmission(start: TaskStart__Output): Refusal | undefined;
  /** It runs here now. */
  onStarted(start: TaskStart__Output): void;
  /** How many bytes more its user may have in the agent's memory. */
  freeBytesFor(uid: number): number;
}

/** One that runs here. Times are monotonic. */
export interface RunningTask {
  readonly start: TaskStart__Output;
  /** The process that computes. */
  readonly outerPid: number;
  readonly runningSinceMs: number;
  /** Of its newest state. */
  readonly stateBytes: number;
  /** Since when its state has been wanted in vain. */
  readonly overdueSinceMs: number | undefined;
  readonly usage: TaskUsage;
}

export class HostedTask {
  start: TaskStart__Output | undefined;
  usage: TaskUsage = { cpuMs: 0, rssBytes: 0, cpus: 0, atMs: performance.now() };
  private runningSinceMs: number | undefined;
  private stateBytes = 0;
  private overdueSinceMs: number | undefined;
  private runner: TaskRunner | undefined;
  private isClosed = false;
  /** What comes from another home. */
  readonly chunks = new ChunkReader(
    (message) => this.receive(message),
    () => (this.start === undefined ? MAX_FIRST_MESSAGE_BYTES : this.environment.freeBytesFor(this.uid)),
  );
  private readonly pauseReasons = new Set<'home' | 'line'>();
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
    return this.chunks.bufferedBytes + (this.runner?.bufferedBytes ?? 0);
  }

  /** The process that computes. */
  get processId(): number | undefined {
    return this.runner?.pid;
  }

  /** Undefined before it runs. */
  get runningInfo(): RunningTask | undefined {
    const { start, processId: outerPid, runningSinceMs, stateBytes, overdueSinceMs, usage } = this;
    return start === undefined || outerPid === undefined || runningSinceMs === undefined
      ? undefined
      : { start, outerPid, runningSinceMs, stateBytes, overdueSinceMs, usage };
  }

  receive(message: TaskMessage): void {
    if (!this.isClosed) this.commandHandlers[message.kind]?.(message);
  }

  // Its process starts, and the program is evaluated, before the state is there, so that a task stands still
  // no longer than it has to.
  private prepare(start: TaskStart__Output | undefined): void {
    if (start === undefined || this.runner !== undefined)
      return void this.sendRefusal(refuse('invalid-task-start').error);
    const refusal = this.environment.checkAdmission(start);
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
    const code = this.bundles.get(start.hash);
    if (code === undefined) this.send({ kind: 'code' });
    else this.load(start, code);
  }

  private sendRefusal({ kind, code, message }: Refusal): void {
    this.send({ kind: 'refused', refusalKind: kind, refusalCode: code, text: message });
  }

  private receiveBundle(code: Buffer): void {
    if (this.start !== undefined && this.bundles.store(this.start.hash, code)) this.load(this.start, code);
    else this.sendRefusal(refuse('task-bundle-mismatch').error);
  }

  private load({ hash, args, generation, key, file }: TaskStart__Output, code: Buffer): void {
    this.runner?.load({ code, hash, name: file, args, generation, key });
  }

  private markStarted(): void {
    this.runningSinceMs = performance.now();
    if (this.start !== undefined) this.environment.onStarted(this.start);
    this.send({ kind: 'began' });
  }

  private spawnRunner(start: TaskStart__Output): TaskRunner {
    const runner = new TaskRunner({
      commandPrefix: this.environment.runAsCommand(start),
      stdio: ['ignore', 'pipe', 'pipe'],
      env: start.environment,
      detached: true, // what it signals as its group is not the agent
      freeBytes: () => this.environment.freeBytesFor(start.uid),
    });
    const { pid } = runner;
    if (process.getuid?.() !== 0 && pid !== undefined)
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
    runner.on('failed', ({ message, began: markStarted, signal }) => {
      if (markStarted)
        // why, it has written itself
        this.finalMessage = signal === undefined ? { kind: 'failed' } : { kind: 'ended', signal };
      else this.send({ kind: 'refused', text: message });
    });
    runner.on('exit', (code, signal) =>
      this.send({
        value: code ?? 1,
        ...(this.finalMessage ?? {
          kind: 'failed',
          text: `the task's process ${signal ? `was killed by ${signal}` : 'exited unexpectedly'}`,
        }),
      }),
    ); // all output was read
    runner.process.stdout?.on('data', (data: Buffer) => this.send({ kind: 'output', data }));
    runner.process.stderr?.on('data', (data: Buffer) => this.send({ kind: 'log', data }));
    return runner;
  }

  // Whoever writes faster than the line to its home carries it waits, and then is not heard at all.
  private send(message: TaskMessage): void {
    if (this.sendToHome(message) === false) this.setOutputPaused('line', true);
  }

  /** All that its home was told has left. */
  onDrain(): void {
    this.setOutputPaused('line', false);
  }

  private setOutputPaused(reason: 'home' | 'line', isPaused: boolean): void {
    if (isPaused) this.pauseReasons.add(reason);
    else this.pauseReasons.delete(reason);
    const { stdout, stderr } = this.runner?.process ?? {};
    for (const stream of [stdout, stderr])
      if (this.pauseReasons.size > 0) stream?.pause();
      else stream?.resume();
    this.runner?.setReading(!this.pauseReasons.has('line'));
  }

  /** Its home does not want it any more, or is gone. */
  close(): void {
    this.isClosed = true;
    this.chunks.close();
    this.runner?.process.kill('SIGKILL');
  }
}
