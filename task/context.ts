// Implements the `ctx` argument of a task's run() function: checkpoints, cancellation, progress and logging.
// Runs in the task's worker thread. define.ts documents the API.
import { constants } from 'node:os';
import { format } from 'node:util';
import type { MessagePort } from 'node:worker_threads';
import type { TaskContext } from './define';
import type { DirectOutput } from './output';
import { HEADER_BYTES } from './signed-checkpoint';
import type { SharedControl } from './shared-control';
import type { StateFormat } from './state';
import type { FromWorker, ToWorker } from './worker-messages';

/** The abort reason of ctx.signal. The name matches the errors of fetch and the timers. */
class TaskAbortError extends Error {
  override readonly name = 'AbortError';
}

/** A TaskContext that talks to the main thread through a message port and shared memory. */
export class WorkerTaskContext implements TaskContext {
  readonly due: () => boolean;
  readonly signal: AbortSignal;
  private readonly abortController = new AbortController();
  private resume: () => void = () => undefined;

  readonly checkpoint = async (state: unknown): Promise<void> => {
    if (!this.due()) return;
    this.propagateAbort();
    this.signal.throwIfAborted();
    const image = this.serializeState(state);
    const resumed = new Promise<void>((resolve) => {
      this.resume = resolve;
    });
    this.port.ref();
    this.post({ type: 'checkpoint', image, outputBytes: this.output.bytes }, [image.buffer as ArrayBuffer]);
    await resumed;
    this.port.unref();
    this.signal.throwIfAborted();
  };

  constructor(
    private readonly port: MessagePort,
    private readonly shared: SharedControl,
    private readonly stateFormat: StateFormat,
    private readonly output: DirectOutput,
  ) {
    this.due = shared.due;
    this.signal = this.abortController.signal;
    port.on('message', (message: ToWorker) => {
      if (message === 'abort') this.propagateAbort();
      if (message === 'go on') this.resume();
    });
    port.unref(); // let the thread exit if the task has nothing left to wait for
  }

  // Trims the stack trace of an error so that the trace starts at the user's call to checkpoint().
  private serializeState(state: unknown): Buffer {
    try {
      return this.stateFormat.write(state, HEADER_BYTES);
    } catch (error) {
      if (error instanceof Error) Error.captureStackTrace(error, this.checkpoint);
      throw error;
    }
  }

  progress(fraction: number): void {
    if (!(fraction >= 0 && fraction <= 1))
      throw new RangeError(`ctx.progress() expects a fraction from 0 to 1, got ${fraction}`);
    this.shared.progress = fraction;
  }

  log(...values: readonly unknown[]): void {
    const text = format(...values);
    process.stderr.write(`${text}\n`);
    this.post({ type: 'log', text });
  }

  private post(message: FromWorker, transferList: ArrayBuffer[] = []): void {
    this.port.postMessage(message, transferList);
  }

  // A busy task never returns to the event loop to receive the abort message, so checkpoint() also polls the
  // shared memory.
  private propagateAbort(): void {
    const { signal } = this.shared;
    if (signal === 0 || this.signal.aborted) return;
    const [name = `signal ${signal}`] =
      Object.entries(constants.signals).find(([, number]) => number === signal) ?? [];
    this.abortController.abort(new TaskAbortError(`the task was aborted by ${name}`));
  }
}
