// The agent's end of the Unix socket connection to one krgrun process. Provides buffered reads of frames and
// byte blocks, with size limits and timeouts.
import type { Socket } from 'node:net';
import { appendChunk } from '../../migration/tasks/chunk-buffer';
import { HEADER_BYTES, type Frame } from '../../platform/wire/frames';

const MAX_REQUEST_BYTES = 4 << 10; // fits a request that lists all node names
// Exceeds the kernel's limit for arguments and environment, which is three quarters of an 8 MiB stack.
const MAX_BYTES = 8 << 20;
const READ_CHUNK_BYTES = 64 << 10; // the most that Node.js delivers in one chunk
const CLOSE_TIMEOUT_MS = 10_000; // time for krgrun to close after the final reply

export class RunClient {
  private parts: Buffer[] = [];
  private length = 0;
  private maxBufferedBytes = MAX_REQUEST_BYTES;
  private wake: () => void = () => undefined;
  private isClosed = false;

  constructor(private readonly socket: Socket) {
    socket.on('error', () => socket.destroy());
    socket.on('data', (data: Buffer) => {
      appendChunk(this.parts, data);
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
   * Returns the next frame, or undefined on a timeout or a closed connection.
   *
   * @param isFollowedByBytes true if a byte block follows the frame, which raises the buffer limit
   */
  async readFrame(timeoutMs: number, isFollowedByBytes = false): Promise<Frame | undefined> {
    this.maxBufferedBytes = isFollowedByBytes ? MAX_REQUEST_BYTES + READ_CHUNK_BYTES : MAX_REQUEST_BYTES;
    const frameBytes = (): number => Math.max(HEADER_BYTES, 4 + this.joinBuffered().readUInt32LE(0));
    if (!(await this.waitFor(() => this.length >= HEADER_BYTES && this.length >= frameBytes(), timeoutMs)))
      return undefined;
    const bytes = this.take(frameBytes());
    return { type: bytes.readUInt8(4), payload: bytes.subarray(HEADER_BYTES) };
  }

  /**
   * Returns exactly `count` bytes. Returns undefined on a timeout or a closed connection, or if `count`
   * exceeds `MAX_BYTES`.
   */
  async readBytes(count: number, timeoutMs: number): Promise<Buffer | undefined> {
    if (!(count >= 0 && count <= MAX_BYTES)) return undefined;
    this.maxBufferedBytes = count + MAX_REQUEST_BYTES + READ_CHUNK_BYTES;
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
   * Writes an encoded frame to krgrun. Resolves with false if the connection is gone. True means that the kernel has the
   * data, so krgrun can read the frame even if the agent dies.
   */
  send(frame: Buffer): Promise<boolean> {
    if (this.isClosed) return Promise.resolve(false);
    return new Promise((resolve) =>
      this.socket.write(frame, (error) => resolve(error === undefined || error === null)),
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
  end(frame: Buffer): void {
    this.parts = [];
    this.socket.removeAllListeners('data').resume();
    this.socket.end(frame);
    const timer = setTimeout(() => this.socket.destroy(), CLOSE_TIMEOUT_MS);
    this.socket.once('close', () => clearTimeout(timer));
  }
}
