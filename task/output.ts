// What a task writes to stdout and stderr: at once and counted, although it may compute for hours without a
// pause. A worker thread's own streams go through the main thread and wait until the worker pauses.
import { writeSync } from 'node:fs';
import { Writable } from 'node:stream';

const RETRY_MS = 2;
const sleepCell = new Int32Array(new SharedArrayBuffer(4));

/** A stream that has written when write() returns. */
export class DirectOutput extends Writable {
  /** Bytes the kernel has taken. */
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
      Atomics.wait(sleepCell, 0, 0, RETRY_MS); // a full pipe that somebody has made non-blocking
      return 0;
    }
  }
}

/** Puts it in the place of process.stdout or process.stderr, for the console as well. */
export function replaceStream(name: 'stdout' | 'stderr', stream: DirectOutput): void {
  Object.defineProperty(process, name, { value: stream, configurable: true, enumerable: true });
}
