// One incarnation of a task on the node where it runs, between the messages of its home and the process that
// computes (task/runner.ts). It ends with the stream to its home.
import { getPriority, setPriority } from 'node:os';
import { isChange } from '../../task/change';
import { TaskRunner } from '../../task/runner';
import type { Refusal, TaskStart__Output } from '../../proto';
import { attempt } from '../linux/proc/proc';
import { ChunkReader, type MessageHandler, type TaskMessage } from './task-messages';
import type { BecomeTask } from './task-rights';

// than the agent, which has no other precedence where nobody is root, and than whoever works at that machine
const NICER = 5;
const GRACE_MS = 2000; // for a task to end by itself
const EMPTY = Buffer.alloc(0);
const FIRST_BYTES = 1 << 20; // the first message says whose task it is
const NOBODY = -1;

/** The bundles that are here, by their hashes. */
export interface Bundles {
  get(hash: string): Buffer | undefined;
  /** False: this is not what has that hash. */
  keep(hash: string, code: Buffer): boolean;
}

/** What it has used here by now. */
export interface Used {
  readonly cpuMs: number;
  readonly rssBytes: number;
  /** CPUs, over the last second. */
  readonly cpus: number;
  /** When these figures were read, monotonic. */
  readonly atMs: number;
}

/** Where it runs. */
export interface TaskPlace {
  readonly become: BecomeTask;
  /** Why this node does not take it. */
  admits(start: TaskStart__Output): Refusal | undefined;
  /** It runs here now. */
  began(start: TaskStart__Output): void;
  /** How many bytes more its user may have in the agent's memory. */
  roomFor(uid: number): number;
}

/** One that runs here. Times are monotonic. */
export interface HostedFacts {
  readonly start: TaskStart__Output;
  /** The process that computes. */
  readonly hostPid: number;
  readonly sinceMs: number;
  /** Of its newest state. */
  readonly stateBytes: number;
  /** Since when its state has been wanted in vain. */
  readonly lateSinceMs: number | undefined;
  readonly used: Used;
}

export class HostedTask {
  start: TaskStart__Output | undefined;
  used: Used = { cpuMs: 0, rssBytes: 0, cpus: 0, atMs: performance.now() };
  private sinceMs: number | undefined;
  private stateBytes = 0;
  private lateSinceMs: number | undefined;
  private runner: TaskRunner | undefined;
  private isClosed = false;
  /** What comes from another home. */
  readonly chunks = new ChunkReader(
    (message) => this.receive(message),
    () => (this.start === undefined ? FIRST_BYTES : this.place.roomFor(this.uid)),
  );
  private readonly holding = new Set<'home' | 'line'>();
  private lastMessage: TaskMessage | undefined;
  private readonly orders: Partial<Record<TaskMessage['kind'], (message: TaskMessage) => void>> = {
    prepare: ({ start }) => this.prepare(start),
    code: ({ data = EMPTY }) => this.learn(data),
    ahead: ({ data = EMPTY }) => this.runner?.ahead(data),
    begin: ({ data = EMPTY }) => this.runner?.begin(data.length === 0 ? undefined : data),
    soon: () => this.runner?.due('soon', false),
    due: ({ stop = false }) => this.runner?.due(stop ? 'move' : 'periodic', stop),
    resume: () => this.runner?.resume(),
    hold: ({ stop = false }) => this.hold('home', stop),
    end: ({ signal }) => this.runner?.abort(signal as NodeJS.Signals, GRACE_MS),
  };

  constructor(
    private readonly bundles: Bundles,
    private readonly line: MessageHandler,
    private readonly place: TaskPlace,
  ) {}

  get uid(): number {
    return this.start?.uid ?? NOBODY;
  }

  get heldBytes(): number {
    return this.chunks.heldBytes + (this.runner?.heldBytes ?? 0);
  }

  /** The process that computes. */
  get processId(): number | undefined {
    return this.runner?.pid;
  }

  /** Undefined before it runs. */
  get facts(): HostedFacts | undefined {
    const { start, processId: hostPid, sinceMs, stateBytes, lateSinceMs, used } = this;
    return start === undefined || hostPid === undefined || sinceMs === undefined
      ? undefined
      : { start, hostPid, sinceMs, stateBytes, lateSinceMs, used };
  }

  receive(message: TaskMessage): void {
    if (!this.isClosed) this.orders[message.kind]?.(message);
  }

  // Its process starts, and the program is evaluated, before the state is there, so that a task stands still
  // no longer than it has to.
  private prepare(start: TaskStart__Output | undefined): void {
    if (start === undefined || this.runner !== undefined)
      return void this.send({ kind: 'refused', text: 'this is not how a task begins' });
    const refusal = this.place.admits(start);
    if (refusal !== undefined)
      return void this.send({
        kind: 'refused',
        refusalKind: refusal.kind,
        refusalCode: refusal.code,
        text: refusal.sentence,
        figure: Number(refusal.facts?.runnable ?? 0),
      });
    this.start = start;
    this.runner = this.run(start);
    const code = this.bundles.get(start.hash);
    if (code === undefined) this.send({ kind: 'code' });
    else this.load(start, code);
  }

  private learn(code: Buffer): void {
    if (this.start !== undefined && this.bundles.keep(this.start.hash, code)) this.load(this.start, code);
    else this.send({ kind: 'refused', text: 'the program is not the one that was announced' });
  }

  private load({ hash, args, incarnation, key, file }: TaskStart__Output, code: Buffer): void {
    this.runner?.load({ code, hash, name: file, args, incarnation, key });
  }

  private began(): void {
    this.sinceMs = performance.now();
    if (this.start !== undefined) this.place.began(this.start);
    this.send({ kind: 'began' });
  }

  private run(start: TaskStart__Output): TaskRunner {
    const runner = new TaskRunner({
      become: this.place.become(start),
      stdio: ['ignore', 'pipe', 'pipe'],
      env: start.environment,
      detached: true, // what it signals as its group is not the agent
      room: () => this.place.roomFor(start.uid),
    });
    const { pid } = runner;
    if (process.getuid?.() !== 0 && pid !== undefined) attempt(() => setPriority(pid, getPriority() + NICER));
    runner.on('ready', () => this.send({ kind: 'ready' }));
    runner.on('began', () => this.began());
    runner.on('checkpoint', ({ sealed, outputBytes, stopped }) => {
      this.lateSinceMs = undefined;
      if (!isChange(sealed)) this.stateBytes = sealed.length;
      this.send({ kind: 'checkpoint', data: sealed, outputBytes, stop: stopped });
    });
    runner.on('progress', ({ fraction }) => this.send({ kind: 'progress', figure: fraction }));
    runner.on('late', ({ ms }) => {
      this.lateSinceMs = performance.now() - ms;
      this.send({ kind: 'late', figure: ms });
    });
    runner.on('done', () => (this.lastMessage = { kind: 'done' }));
    runner.on('failed', ({ message, began, signal }) => {
      if (began)
        // why, it has written itself
        this.lastMessage = signal === undefined ? { kind: 'failed' } : { kind: 'ended', signal };
      else this.send({ kind: 'refused', text: message });
    });
    runner.on('exit', (code, signal) =>
      this.send({
        figure: code ?? 1,
        ...(this.lastMessage ?? {
          kind: 'failed',
          text: `the task's process was ended by ${signal ?? 'itself'}`,
        }),
      }),
    ); // all output was read
    runner.process.stdout?.on('data', (data: Buffer) => this.send({ kind: 'output', data }));
    runner.process.stderr?.on('data', (data: Buffer) => this.send({ kind: 'log', data }));
    return runner;
  }

  // Whoever writes faster than the line to its home carries it waits, and then is not heard at all.
  private send(message: TaskMessage): void {
    if (this.line(message) === false) this.hold('line', true);
  }

  /** All that its home was told has left. */
  drained(): void {
    this.hold('line', false);
  }

  private hold(by: 'home' | 'line', isHeld: boolean): void {
    if (isHeld) this.holding.add(by);
    else this.holding.delete(by);
    const { stdout, stderr } = this.runner?.process ?? {};
    for (const stream of [stdout, stderr])
      if (this.holding.size > 0) stream?.pause();
      else stream?.resume();
    this.runner?.listen(!this.holding.has('line'));
  }

  /** Its home does not want it any more, or is gone. */
  close(): void {
    this.isClosed = true;
    this.chunks.close();
    this.runner?.process.kill('SIGKILL');
  }
}
