// What run() is given: the task's side of checkpoints, endings and progress.
import { constants } from 'node:os';
import { format } from 'node:util';
import type { MessagePort } from 'node:worker_threads';
import type { TaskContext } from './define';
import type { DirectOutput } from './output';
import { HEADER_BYTES } from './signed-checkpoint';
import type { SharedControl } from './shared-control';
import type { StateFormat } from './state';
import type { FromWorker, ToWorker } from './worker-messages';

/** The reason of ctx.signal, by the name that fetch and timers give theirs. */
class TaskAbortError extends Error {
  override readonly name = 'AbortError';
}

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
    port.unref(); // a task that waits for nothing more shall end, and say so
  }

  // An error begins at the line of the user's that called checkpoint().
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

  private post(message: FromWorker, transferList: readonly ArrayBuffer[] = []): void {
    this.port.postMessage(message, transferList);
  }

  // A task that computes hears no message, so checkpoint() looks as well.
  private propagateAbort(): void {
    const { signal } = this.shared;
    if (signal === 0 || this.signal.aborted) return;
    const [name = `signal ${signal}`] =
      Object.entries(constants.signals).find(([, number]) => number === signal) ?? [];
    this.abortController.abort(new TaskAbortError(`the task was aborted by ${name}`));
  }
}
