// The connection to one krgrun: lines and bytes of it, lines to it.
import type { Socket } from 'node:net';

const MAX_LINE_BYTES = 4 << 10; // a question with the names of all nodes in it
const MAX_BYTES = 8 << 20; // the kernel takes no larger arguments and environment: three quarters of a stack of 8 MiB
const READ_CHUNK_BYTES = 64 << 10; // Node.js hands over no more at once
const CLOSE_TIMEOUT_MS = 10_000; // for whoever was told the last word, to close the connection

export class RunClient {
  private parts: Buffer[] = [];
  private length = 0;
  private maxBufferedBytes = MAX_LINE_BYTES;
  private wake: () => void = () => undefined;
  private isClosed = false;

  constructor(private readonly socket: Socket) {
    socket.on('error', () => socket.destroy());
    socket.on('data', (data) => {
      this.parts.push(data);
      this.length += data.length;
      if (this.length > this.maxBufferedBytes) socket.destroy();
      this.wake();
    });
    socket.on('close', () => {
      this.isClosed = true;
      this.wake();
    });
  }

  get isConnected(): boolean {
    return !this.isClosed;
  }

  /** Calls back when the other end has closed the connection. */
  onceClosed(callback: () => void): void {
    if (this.isClosed) callback();
    else this.socket.once('close', callback);
  }

  /** Resolves when the other end has closed the connection, or after the limit. */
  async waitUntilClosed(timeoutMs: number): Promise<void> {
    await this.waitFor(() => false, timeoutMs);
  }

  /**
   * The next line, without its end. Undefined: there is none within the limit. `isBefore`: bytes come behind
   * it.
   */
  async readLine(timeoutMs: number, isFollowedByBytes = false): Promise<string | undefined> {
    this.maxBufferedBytes = isFollowedByBytes ? MAX_LINE_BYTES + READ_CHUNK_BYTES : MAX_LINE_BYTES;
    const found = await this.waitFor(() => this.parts.some((part) => part.includes(10)), timeoutMs);
    return found
      ? this.take(this.joinBuffered().indexOf(10) + 1)
          .toString('latin1')
          .trimEnd()
      : undefined;
  }

  /** So many bytes. Undefined: they have not come within the limit. */
  async readBytes(count: number, timeoutMs: number): Promise<Buffer | undefined> {
    if (!(count >= 0 && count <= MAX_BYTES)) return undefined;
    this.maxBufferedBytes = count + MAX_LINE_BYTES + READ_CHUNK_BYTES;
    return (await this.waitFor(() => this.length >= count, timeoutMs)) ? this.take(count) : undefined;
  }

  private joinBuffered(): Buffer {
    const whole = Buffer.concat(this.parts);
    this.parts = [whole];
    return whole;
  }

  private take(count: number): Buffer {
    const whole = this.joinBuffered();
    this.parts = [whole.subarray(count)];
    this.length -= count;
    return whole.subarray(0, count);
  }

  private waitFor(predicate: () => boolean, timeoutMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const finish = (found: boolean): void => {
        clearTimeout(timer);
        this.wake = () => undefined;
        resolve(found);
      };
      const timer = setTimeout(() => finish(false), timeoutMs);
      this.wake = () => {
        if (predicate()) finish(true);
        else if (this.isClosed) finish(false);
      };
      this.wake();
    });
  }

  /**
   * False when nobody is there to hear it; else the kernel has it, and it will be heard even if this process
   * ends.
   */
  send(text: string): Promise<boolean> {
    if (this.isClosed) return Promise.resolve(false);
    return new Promise((resolve) =>
      this.socket.write(text, (error) => resolve(error === undefined || error === null)),
    );
  }

  /** Gives up the connection, which somebody else shall have. */
  detachSocket(): Socket {
    this.socket.removeAllListeners('data').pause();
    return this.socket;
  }

  /** The last word: whatever else is said is not kept, and whoever stays on the line is cut off. */
  end(text: string): void {
    this.parts = [];
    this.socket.removeAllListeners('data').resume();
    this.socket.end(text);
    const timer = setTimeout(() => this.socket.destroy(), CLOSE_TIMEOUT_MS);
    this.socket.once('close', () => clearTimeout(timer));
  }
}
