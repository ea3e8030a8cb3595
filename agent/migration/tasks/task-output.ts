// Delivers the standard output of one run of a task, on the task's home node. A task is a JavaScript program
// that can restart from a checkpoint of its state. Output is either delivered immediately, or buffered until
// a later checkpoint arrives. With buffering, a restart never repeats delivered output.

import { detachedBytes } from '../../../proto/detach';
import { appendChunk } from './chunk-buffer';

/** Receives the delivered output. */
export type Deliver = (output: Buffer) => void;

interface OutputWaiter {
  readonly bytes: number;
  readonly callback: () => void;
}

const NO_WAITER: OutputWaiter = { bytes: Infinity, callback: () => undefined };

/**
 * The output stream of one run of a task. Checkpoints and output travel separately, so each checkpoint states
 * how many bytes of output precede it.
 */
export class TaskOutput {
  private buffered: Buffer[] = [];
  private receivedBytes = 0;
  private deliveredBytes = 0;
  private waiter = NO_WAITER;

  constructor(
    private readonly isBuffered: boolean,
    private readonly deliver: Deliver,
  ) {}

  /** The number of bytes that wait for a checkpoint. */
  get bufferedBytes(): number {
    return this.receivedBytes - this.deliveredBytes;
  }

  append(output: Buffer): void {
    this.receivedBytes += output.length;
    appendChunk(this.buffered, output);
    if (!this.isBuffered) this.release();
    if (this.waiter.bytes <= this.receivedBytes) this.notifyWaiter();
  }

  private notifyWaiter(): void {
    const { callback } = this.waiter;
    this.waiter = NO_WAITER;
    callback();
  }

  /**
   * Calls `callback` once `bytes` bytes of output have been received in total, or immediately if they already
   * have. A new call replaces the previous waiter, whose output may never arrive.
   */
  whenReceived(bytes: number, callback: () => void): void {
    this.waiter = { bytes, callback };
    if (bytes <= this.receivedBytes) this.notifyWaiter();
  }

  /** Drops the callback of `whenReceived`, and with it the checkpoint that waits. */
  stopWaiting(): void {
    this.waiter = NO_WAITER;
  }

  /** Delivers the buffered output up to the stream offset `bytes`, or all buffered output by default. */
  release(bytes = Infinity): void {
    while (this.buffered[0] !== undefined && this.deliveredBytes < bytes) {
      const [first] = this.buffered;
      const part = first.subarray(0, bytes - this.deliveredBytes);
      if (part.length === first.length) this.buffered.shift();
      else this.buffered[0] = detachedBytes(first.subarray(part.length));
      this.deliveredBytes += part.length;
      this.deliver(detachedBytes(part));
    }
  }

  /** Returns how many bytes have been delivered beyond the stream offset `bytes`. */
  deliveredAfter(bytes: number): number {
    return Math.max(0, this.deliveredBytes - bytes);
  }
}
