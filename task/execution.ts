// One task in a runner: starts its thread, answers its checkpoints by what was asked for, and ends the
// process as the task ended.
import { createHash } from 'node:crypto';
import { constants } from 'node:os';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import { legacyRefuse, type Result } from '../proto/errors';
import type { DueReason, FromRunner, Message, ToRunner } from './messages';
import { changed, changeOf, fits, isChange } from './change';
import { open, sign, type Opened } from './sealed';
import { Shared } from './shared';
import type { FromWorker, ToWorker, WorkerTask } from './worker-messages';

const LOOK_MS = 250; // how old what is told of progress may be
const FIRST_LATE_MS = 1000;
const GRACE_MS = 2000;
const STACK_MB = 64; // states are written recursively: chains of some 100,000 objects

interface Wanted {
  readonly reason: DueReason;
  readonly stop: boolean;
  readonly sinceMs: number;
  lateMs: number;
}

export interface Outside {
  /** `said` is called when the kernel has the message. */
  readonly say: (message: Message<FromRunner>, said?: () => void) => void;
}

export class Execution {
  private readonly shared = new Shared();
  private worker: Worker | undefined;
  private program: ToRunner['load'] | undefined;
  /** Brought before the task began, which then is told what has changed since. */
  private ahead: Buffer | undefined;
  /** The same at the other end of a move: the checkpoint that went ahead. */
  private told: Buffer | undefined;
  private hasBegun = false;
  private wanted: Wanted | undefined;
  private signal: NodeJS.Signals | undefined;
  private toldProgress = 0;
  private ended = false;
  /**
   * After a checkpoint for a move: the task may be going on elsewhere, and does nothing here, not even its
   * tidying up.
   */
  private stopped = false;

  constructor(private readonly outside: Outside) {}

  hear(message: Message<ToRunner>): void {
    switch (message.type) {
      case 'load':
        return this.load(message);
      case 'ahead':
        return this.keep(message);
      case 'begin':
        return this.begin(message);
      case 'due':
        return this.want(message.reason, message.stop);
      case 'resume':
        return this.resume();
      case 'leave':
        return process.exit(0);
      case 'abort':
        return this.abort(message);
    }
  }

  private load(program: ToRunner['load']): void {
    const { code, name = 'task.js', args } = program;
    const hash = createHash('sha256').update(code).digest('hex');
    if (hash !== program.hash)
      return this.refuse(`the program has the hash ${hash}, and should have ${program.hash}`);
    this.program = program;
    const workerData: WorkerTask = { code, name, args, shared: this.shared.buffer };
    this.worker = new Worker(join(__dirname, 'worker-main.js'), {
      workerData,
      argv: [...args],
      resourceLimits: { stackSizeMb: STACK_MB },
      stdout: true,
      stderr: true, // which keeps Node.js from reading them; output.ts
    });
    this.worker.on('message', (message: FromWorker) => this.hearWorker(message));
    this.worker.on('error', ({ message, stack = message }) =>
      this.fail({ message, stack, began: this.hasBegun }),
    );
    this.worker.on('exit', (code) => this.left(code));
    setInterval(() => this.look(), LOOK_MS).unref();
  }

  private keep({ sealed }: ToRunner['ahead']): void {
    this.ahead = sealed;
    this.outside.say({ type: 'ready' });
  }

  private begin({ sealed }: ToRunner['begin']): void {
    const opened = sealed === undefined ? undefined : this.opened(sealed);
    if (opened?.ok === false) return this.refuse(opened.error.sentence);
    this.hasBegun = true;
    if (opened === undefined) {
      this.want('start', false);
      return this.tell({ begin: undefined });
    }
    const { payload, writer } = opened.value;
    this.worker?.postMessage({ begin: { payload, writer } } satisfies ToWorker, [
      payload.buffer as ArrayBuffer,
    ]);
  }

  private opened(said: Buffer): Result<Opened> {
    const { ahead, program } = this;
    this.ahead = undefined;
    if (program === undefined) return legacyRefuse('failed', 'there is no program yet');
    if (isChange(said) && !fits(ahead, said))
      return legacyRefuse('failed', 'what has changed in the state is here, and the state before it is not');
    const opened = open(isChange(said) && ahead !== undefined ? changed(ahead, said, true) : said, program);
    return opened.ok && opened.value.bundleHash !== program.hash
      ? legacyRefuse('failed', 'the checkpoint is one of another program')
      : opened;
  }

  private refuse(sentence: string): void {
    this.fail({ message: sentence, stack: sentence, began: false });
  }

  private want(reason: DueReason, stop: boolean): void {
    if (this.wanted?.stop === true) return; // more than that cannot be wanted
    this.wanted = {
      reason,
      stop,
      sinceMs: this.wanted?.sinceMs ?? performance.now(),
      lateMs: this.wanted?.lateMs ?? FIRST_LATE_MS,
    };
    this.shared.setDue(true);
  }

  private resume(): void {
    if (this.stopped) this.tell('go on');
    this.stopped = false;
  }

  private tell(message: ToWorker): void {
    this.worker?.postMessage(message);
  }

  private hearWorker(message: FromWorker): void {
    switch (message.type) {
      case 'checkpoint':
        return this.checkpoint(message);
      case 'ready':
      case 'began':
      case 'log':
        return this.outside.say(message);
      case 'done':
        return this.end(message, () => process.exit(0));
      case 'failed':
        return this.fail(message);
    }
  }

  // A task that only moves waits, so that nothing changes between what is wanted and what is answered; any
  // other need not wait for what follows.
  private checkpoint({
    image,
    outputBytes,
  }: {
    readonly image: Uint8Array;
    readonly outputBytes: number;
  }): void {
    const { reason = 'periodic', stop = false } = this.wanted ?? {};
    if (this.program === undefined) return;
    this.wanted = undefined;
    this.stopped = stop;
    this.shared.setDue(false);
    if (!stop) this.tell('go on');
    const { key, hash: bundleHash, incarnation } = this.program;
    const sealed = sign(Buffer.from(image.buffer, image.byteOffset, image.byteLength), {
      key,
      bundleHash,
      incarnation,
    });
    const change = stop && this.told !== undefined ? changeOf(this.told, sealed) : undefined;
    this.told = reason === 'soon' ? sealed : undefined;
    this.outside.say({ type: 'checkpoint', sealed: change ?? sealed, outputBytes, reason, stopped: stop });
  }

  private look(): void {
    const { progress } = this.shared;
    if (progress !== this.toldProgress) this.outside.say({ type: 'progress', fraction: progress });
    this.toldProgress = progress;
    if (this.wanted === undefined) return;
    const ms = Math.round(performance.now() - this.wanted.sinceMs);
    if (ms < this.wanted.lateMs) return;
    this.wanted.lateMs = 2 * ms;
    this.outside.say({ type: 'late', ms });
  }

  private abort({ signal, graceMs = GRACE_MS }: ToRunner['abort']): void {
    // asked twice, or there is nobody to ask
    if (this.signal !== undefined || !this.hasBegun || this.stopped) return this.die(signal);
    this.signal = signal;
    this.shared.abort(constants.signals[signal]);
    this.tell('abort');
    setTimeout(
      () =>
        this.fail({
          message: `the task did not end within ${graceMs} ms of ${signal}`,
          stack: '',
          began: true,
        }),
      graceMs,
    );
  }

  private fail(failure: Omit<FromRunner['failed'], 'signal'>): void {
    const { signal } = this;
    if (signal !== undefined) return this.end({ type: 'failed', ...failure, signal }, () => this.die(signal));
    if (failure.began && !this.ended) process.stderr.write(`${failure.stack}\n`);
    this.end({ type: 'failed', ...failure }, () => process.exit(1));
  }

  // process.exit() of the task, which is no fault, or nothing left that run() could wait for.
  private left(code: number): void {
    const message =
      code === 0
        ? 'the task ended without a result: run() waits for something that cannot come any more'
        : `the task called process.exit(${code})`;
    if (code === 0) this.fail({ message, stack: message, began: this.hasBegun });
    else
      this.end({ type: 'failed', message, stack: message, began: this.hasBegun }, () => process.exit(code));
  }

  private end(message: Message<FromRunner>, then: () => void): void {
    if (this.ended) return;
    this.ended = true;
    this.outside.say(message, then);
  }

  private die(signal: NodeJS.Signals): void {
    process.removeAllListeners(signal);
    process.kill(process.pid, signal);
  }
}
