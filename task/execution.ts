// The main thread of a runner, the process that executes one task. A task is a JavaScript program that
// migrates by serializing its state. This module handles the agent's messages (messages.ts), starts the
// task's worker thread, signs the task's checkpoints, and ends the process when the task ends.
import { createHash } from 'node:crypto';
import { constants } from 'node:os';
import { join } from 'node:path';
import { Worker } from 'node:worker_threads';
import { refuse, type Result } from '../proto/errors';
import type { CheckpointReason, FromRunner, Message, ToRunner } from './messages';
import { applyDelta, computeDelta, isDeltaApplicable, isDelta } from './delta';
import { verifyCheckpoint, signCheckpoint, type VerifiedCheckpoint } from './signed-checkpoint';
import { SharedControl } from './shared-control';
import type { FromWorker, ToWorker, WorkerTask } from './worker-messages';

const POLL_INTERVAL_MS = 250; // the maximum age of a progress report
const FIRST_OVERDUE_REPORT_MS = 1000;
const GRACE_MS = 2000;
const STACK_MB = 64; // serialization recurses; enough for chains of about 100,000 objects

interface CheckpointRequest {
  readonly reason: CheckpointReason;
  readonly stop: boolean;
  readonly sinceMs: number;
  nextOverdueReportMs: number;
}

export interface RunnerChannel {
  /** Sends a message to the agent. `onSent` is called once the message has been written to the socket. */
  readonly send: (message: Message<FromRunner>, onSent?: () => void) => void;
}

/** Controls the worker thread of one task. */
export class TaskExecution {
  private readonly shared = new SharedControl();
  private worker: Worker | undefined;
  private program: ToRunner['load'] | undefined;
  /** On a migration's target: the checkpoint received before the start, to which a later delta applies. */
  private precopiedState: Buffer | undefined;
  /** On a migration's source: the checkpoint sent ahead, against which the final delta is computed. */
  private deltaBase: Buffer | undefined;
  private hasStarted = false;
  private pendingRequest: CheckpointRequest | undefined;
  private signal: NodeJS.Signals | undefined;
  private reportedProgress = 0;
  private hasEnded = false;
  /**
   * True while the task is paused after a checkpoint for a migration. The task may already run elsewhere, so
   * nothing may run here, not even the task's cleanup code.
   */
  private isStopped = false;

  constructor(private readonly channel: RunnerChannel) {}

  handleMessage(message: Message<ToRunner>): void {
    switch (message.type) {
      case 'load':
        return this.load(message);
      case 'ahead':
        return this.storePrecopy(message);
      case 'begin':
        return this.begin(message);
      case 'due':
        return this.requestCheckpoint(message.reason, message.stop);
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
      return this.failToStart(`program hash mismatch: expected ${program.hash}, got ${hash}`);
    this.program = program;
    const workerData: WorkerTask = { code, name, args, shared: this.shared.buffer };
    this.worker = new Worker(join(__dirname, 'worker-main.js'), {
      workerData,
      argv: [...args],
      resourceLimits: { stackSizeMb: STACK_MB },
      stdout: true,
      stderr: true, // keeps Node.js from piping the streams; see output.ts
    });
    this.worker.on('message', (message: FromWorker) => this.handleWorkerMessage(message));
    this.worker.on('error', ({ message, stack = message }: Error) =>
      this.fail({ message, stack, began: this.hasStarted }),
    );
    this.worker.on('exit', (code) => this.handleWorkerExit(code));
    setInterval(() => this.reportStatus(), POLL_INTERVAL_MS).unref();
  }

  private storePrecopy({ sealed }: ToRunner['ahead']): void {
    this.precopiedState = sealed;
    this.channel.send({ type: 'ready' });
  }

  private begin({ sealed }: ToRunner['begin']): void {
    const verified = sealed === undefined ? undefined : this.openCheckpoint(sealed);
    if (verified?.ok === false) return this.failToStart(verified.error.message);
    this.hasStarted = true;
    if (verified === undefined) {
      this.requestCheckpoint('start', false);
      return this.postToWorker({ begin: undefined });
    }
    const { payload, writer } = verified.value;
    this.worker?.postMessage({ begin: { payload, writer } } satisfies ToWorker, [
      payload.buffer as ArrayBuffer,
    ]);
  }

  private openCheckpoint(received: Buffer): Result<VerifiedCheckpoint> {
    const { precopiedState, program } = this;
    this.precopiedState = undefined;
    if (program === undefined) return refuse('task-program-not-loaded');
    if (isDelta(received) && !isDeltaApplicable(precopiedState, received))
      return refuse('task-delta-without-base');
    const verified = verifyCheckpoint(
      isDelta(received) && precopiedState !== undefined
        ? applyDelta(precopiedState, received, true)
        : received,
      program,
    );
    return verified.ok && verified.value.bundleHash !== program.hash
      ? refuse('task-checkpoint-other-program')
      : verified;
  }

  private failToStart(message: string): void {
    this.fail({ message, stack: message, began: false });
  }

  private requestCheckpoint(reason: CheckpointReason, stop: boolean): void {
    if (this.pendingRequest?.stop === true) return; // a pending request with `stop` covers all others
    this.pendingRequest = {
      reason,
      stop,
      sinceMs: this.pendingRequest?.sinceMs ?? performance.now(),
      nextOverdueReportMs: this.pendingRequest?.nextOverdueReportMs ?? FIRST_OVERDUE_REPORT_MS,
    };
    this.shared.setDue(true);
  }

  private resume(): void {
    if (this.isStopped) this.postToWorker('go on');
    this.isStopped = false;
  }

  private postToWorker(message: ToWorker): void {
    this.worker?.postMessage(message);
  }

  private handleWorkerMessage(message: FromWorker): void {
    switch (message.type) {
      case 'checkpoint':
        return this.sealCheckpoint(message);
      case 'ready':
      case 'began':
      case 'log':
        return this.channel.send(message);
      case 'done':
        return this.end(message, () => process.exit(0));
      case 'failed':
        return this.fail(message);
    }
  }

  // For the final checkpoint of a migration (`stop`), the task stays paused, so that the state cannot change
  // after the checkpoint. For any other checkpoint, the task resumes immediately and does not wait for the
  // signing.
  private sealCheckpoint({
    image,
    outputBytes,
  }: {
    readonly image: Uint8Array;
    readonly outputBytes: number;
  }): void {
    const { reason = 'periodic', stop = false } = this.pendingRequest ?? {};
    if (this.program === undefined) return;
    this.pendingRequest = undefined;
    this.isStopped = stop;
    this.shared.setDue(false);
    if (!stop) this.postToWorker('go on');
    const { key, hash: bundleHash, generation } = this.program;
    const sealed = signCheckpoint(Buffer.from(image.buffer, image.byteOffset, image.byteLength), {
      key,
      bundleHash,
      generation,
    });
    const delta = stop && this.deltaBase !== undefined ? computeDelta(this.deltaBase, sealed) : undefined;
    this.deltaBase = reason === 'soon' ? sealed : undefined;
    this.channel.send({ type: 'checkpoint', sealed: delta ?? sealed, outputBytes, reason, isStopped: stop });
  }

  private reportStatus(): void {
    const { progress } = this.shared;
    if (progress !== this.reportedProgress) this.channel.send({ type: 'progress', fraction: progress });
    this.reportedProgress = progress;
    if (this.pendingRequest === undefined) return;
    const ms = Math.round(performance.now() - this.pendingRequest.sinceMs);
    if (ms < this.pendingRequest.nextOverdueReportMs) return;
    this.pendingRequest.nextOverdueReportMs = 2 * ms;
    this.channel.send({ type: 'late', ms });
  }

  private abort({ signal, graceMs = GRACE_MS }: ToRunner['abort']): void {
    // Die immediately on a second signal, or if the task is not running and so cannot react.
    if (this.signal !== undefined || !this.hasStarted || this.isStopped) return this.raiseSignal(signal);
    this.signal = signal;
    this.shared.abort(constants.signals[signal]);
    this.postToWorker('abort');
    setTimeout(
      () =>
        this.fail({
          message: `the task did not exit within ${graceMs} ms of ${signal}`,
          stack: '',
          began: true,
        }),
      graceMs,
    );
  }

  private fail(failure: Omit<FromRunner['failed'], 'signal'>): void {
    const { signal } = this;
    if (signal !== undefined)
      return this.end({ type: 'failed', ...failure, signal }, () => this.raiseSignal(signal));
    if (failure.began && !this.hasEnded) process.stderr.write(`${failure.stack}\n`);
    this.end({ type: 'failed', ...failure }, () => process.exit(1));
  }

  // The thread exits if the task calls process.exit(), which is not an error of the runner, or if run()
  // awaits a promise that can never settle.
  private handleWorkerExit(code: number): void {
    const message =
      code === 0
        ? 'the task exited without a result: run() awaits a promise that can never settle'
        : `the task called process.exit(${code})`;
    if (code === 0) this.fail({ message, stack: message, began: this.hasStarted });
    else
      this.end({ type: 'failed', message, stack: message, began: this.hasStarted }, () => process.exit(code));
  }

  private end(message: Message<FromRunner>, onSent: () => void): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.channel.send(message, onSent);
  }

  private raiseSignal(signal: NodeJS.Signals): void {
    process.removeAllListeners(signal);
    process.kill(process.pid, signal);
  }
}
