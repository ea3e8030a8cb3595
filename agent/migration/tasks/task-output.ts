// The output of one incarnation of a task, at its home: delivered at once, or held until a state has come
// that lies behind it, so that nothing is delivered that would be written again.

import { appendChunk } from './chunk-buffer';

/** Hears what is delivered. */
export type Deliver = (output: Buffer) => void;

interface OutputWaiter {
  readonly bytes: number;
  readonly callback: () => void;
}

const NO_WAITER: OutputWaiter = { bytes: Infinity, callback: () => undefined };

/** States and output come on different ways, so each state says how many bytes were written before it. */
export class TaskOutput {
  private buffered: Buffer[] = [];
  private receivedBytes = 0;
  private deliveredBytes = 0;
  private waiter = NO_WAITER;

  constructor(
    private readonly isBuffered: boolean,
    private readonly deliver: Deliver,
  ) {}

  /** Bytes that wait for a state. */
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
   * Calls back when so many bytes of the incarnation's output are here; at once if they are. The newest call
   * alone counts: what it waits for may never come.
   */
  whenReceived(bytes: number, callback: () => void): void {
    this.waiter = { bytes, callback };
    if (bytes <= this.receivedBytes) this.notifyWaiter();
  }

  /** Delivers what is here up to so many bytes from its beginning; all, if none are given. */
  release(bytes = Infinity): void {
    while (this.buffered[0] !== undefined && this.deliveredBytes < bytes) {
      const [first] = this.buffered;
      const part = first.subarray(0, bytes - this.deliveredBytes);
      if (part.length === first.length) this.buffered.shift();
      else this.buffered[0] = first.subarray(part.length);
      this.deliveredBytes += part.length;
      this.deliver(part);
    }
  }

  /** Bytes that were delivered behind this point of its output. */
  deliveredAfter(bytes: number): number {
    return Math.max(0, this.deliveredBytes - bytes);
  }
}
