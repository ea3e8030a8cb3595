// The agent's end of the Unix socket connection to one krgrun process. Provides buffered reads of lines and
// byte blocks, with size limits and timeouts.
import type { Socket } from 'node:net';

const MAX_LINE_BYTES = 4 << 10; // fits a request that lists all node names
// Exceeds the kernel's limit for arguments and environment, which is three quarters of an 8 MiB stack.
const MAX_BYTES = 8 << 20;
const READ_CHUNK_BYTES = 64 << 10; // the most that Node.js delivers in one chunk
const CLOSE_TIMEOUT_MS = 10_000; // time for krgrun to close after the final reply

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

  /** Calls `callback` when the connection closes, or immediately if the connection is already closed. */
  onceClosed(callback: () => void): void {
    if (this.isClosed) callback();
    else this.socket.once('close', callback);
  }

  /** Resolves when the connection closes or the timeout expires. */
  async waitUntilClosed(timeoutMs: number): Promise<void> {
    await this.waitFor(() => false, timeoutMs);
  }

  /**
   * Returns the next line without its newline, or undefined on a timeout or a closed connection.
   *
   * @param isFollowedByBytes true if a byte block follows the line, which raises the buffer limit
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

  /**
   * Returns exactly `count` bytes. Returns undefined on a timeout or a closed connection, or if `count`
   * exceeds `MAX_BYTES`.
   */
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
   * Writes text to krgrun. Resolves with false if the connection is gone. True means that the kernel has the
   * data, so krgrun can read the text even if the agent dies.
   */
  send(text: string): Promise<boolean> {
    if (this.isClosed) return Promise.resolve(false);
    return new Promise((resolve) =>
      this.socket.write(text, (error) => resolve(error === undefined || error === null)),
    );
  }

  /** Stops reading, and hands the socket over to the caller. */
  detachSocket(): Socket {
    this.socket.removeAllListeners('data').pause();
    return this.socket;
  }

  /**
   * Sends the final reply. Further input is discarded, and the socket is destroyed if krgrun does not close
   * the connection in time.
   */
  end(text: string): void {
    this.parts = [];
    this.socket.removeAllListeners('data').resume();
    this.socket.end(text);
    const timer = setTimeout(() => this.socket.destroy(), CLOSE_TIMEOUT_MS);
    this.socket.once('close', () => clearTimeout(timer));
  }
}
