// Synchronous, byte-counting stdout and stderr for a task's worker thread. A task may compute for hours
// without yielding. Node's own worker streams go through the main thread, and would hold back the output
// until the worker yields.
import { writeSync } from 'node:fs';
import { Writable } from 'node:stream';

const RETRY_MS = 2;
const sleepCell = new Int32Array(new SharedArrayBuffer(4));

/** A stream whose write() returns only after the data has been written to the descriptor. */
export class DirectOutput extends Writable {
  /** The total number of bytes written. */
  bytes = 0;

  constructor(readonly fd: number) {
    super({ decodeStrings: true });
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: (error?: Error | null) => void): void {
    try {
      for (let offset = 0; offset < chunk.length;) offset += this.writePartial(chunk, offset);
      done();
    } catch (error) {
      done(error as Error);
    }
  }

  private writePartial(chunk: Buffer, offset: number): number {
    try {
      const written = writeSync(this.fd, chunk, offset);
      this.bytes += written;
      return written;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      Atomics.wait(sleepCell, 0, 0, RETRY_MS); // the pipe is full, and another process made it non-blocking
      return 0;
    }
  }
}

/** Replaces process.stdout or process.stderr, which also redirects the console. */
export function replaceStream(name: 'stdout' | 'stderr', stream: DirectOutput): void {
  Object.defineProperty(process, name, { value: stream, configurable: true, enumerable: true });
}
