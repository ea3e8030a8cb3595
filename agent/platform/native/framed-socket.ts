// Sends and receives the frames of frames.ts on a socket. The agent relays much stream data, so frames are
// forwarded without copying.
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { encodeFrame, FRAME, FrameReader, type ReceivedFrame } from '../wire/frames';
import { collectGarbage } from '../daemon/garbage-collector';

// `send` signals backpressure above this many buffered bytes. The value is far above the socket's own
// high-water mark, so that a sender is not paused and resumed for every frame.
const HIGH_WATER_BYTES = 1 << 20;
// Bounds the frames of `send` that a stopped or hostile peer leaves unread. Far above the largest burst, which
// is the description of a program for a remote exec.
const MAX_UNSENT_BYTES = 32 << 20;
const UNSENT_FRAME_BYTES = 1024; // the charge for each frame's objects on the heap

interface FramedEvents {
  frame: [ReceivedFrame];
  close: [];
  drain: [];
}

/** A socket that emits a 'frame' event for each complete frame. */
export class FramedSocket extends EventEmitter<FramedEvents> {
  private readonly reader = new FrameReader();
  private batchEnd: NodeJS.Immediate | undefined;
  private unsentBytes = 0;

  constructor(protected readonly socket: Socket) {
    super();
    socket.on('data', (chunk: Buffer) => this.receive(chunk));
    socket.on('close', () => this.emit('close'));
    socket.on('drain', () => this.emit('drain'));
    socket.on('error', () => socket.destroy()); // owners act on the 'close' event that follows
  }

  private receive(chunk: Buffer): void {
    try {
      this.reader.read(chunk, (frame) => (this.emit('frame', frame), true));
    } catch (error) {
      this.socket.destroy(error as Error); // the framing is lost; a new connection starts clean
    }
    countForwardedBytes(chunk.length);
  }

  /**
   * Sends a frame. Returns false if the peer is slow, in which case the caller should wait for 'drain'. Closes
   * the socket if the peer has left `MAX_UNSENT_BYTES` unread.
   */
  send(type: number, payload?: Buffer): boolean {
    const bytes = UNSENT_FRAME_BYTES + (payload?.length ?? 0);
    this.unsentBytes += bytes;
    if (this.unsentBytes > MAX_UNSENT_BYTES) this.socket.destroy();
    return this.sendEncoded(encodeFrame(type, payload), () => (this.unsentBytes -= bytes));
  }

  /**
   * Sends a received frame unchanged. Returns false if the caller should wait for 'drain'. DATA frames are
   * sent together, at the end of this turn of the event loop or with the next other frame, so that the receiver
   * wakes up less often.
   *
   * @param onSent called when the frame has left this process's memory, unless the socket is already closed
   */
  forward({ type, pieces }: ReceivedFrame, onSent?: () => void): boolean {
    if (!this.socket.writable) return true; // a closed socket would never emit 'drain'
    if (this.socket.writableCorked === 0) this.socket.cork(); // one system call for all pieces
    for (const [index, piece] of pieces.entries())
      this.socket.write(piece, index === pieces.length - 1 ? onSent : undefined);
    if (type === FRAME.data) this.batchEnd ??= setImmediate(() => this.flush());
    else this.flush();
    return this.isBelowHighWater;
  }

  private flush(): void {
    clearImmediate(this.batchEnd);
    this.batchEnd = undefined;
    this.socket.uncork();
  }

  /**
   * Sends already encoded frames, such as the result of `Guest.detachStreams`. Returns false if the
   * caller should wait for 'drain'.
   */
  sendEncoded(frames: Buffer, onSent?: () => void): boolean {
    if (!this.socket.writable) return true; // a closed socket would never emit 'drain'
    this.socket.write(frames, onSent);
    this.flush();
    return this.isBelowHighWater;
  }

  private get isBelowHighWater(): boolean {
    return this.socket.writableLength < HIGH_WATER_BYTES;
  }

  get closed(): boolean {
    return this.socket.destroyed;
  }

  pause(): void {
    this.socket.pause();
  }

  resume(): void {
    this.socket.resume();
  }

  close(): void {
    this.flush();
    this.socket.destroy();
  }

  /** Closes the socket after all buffered data has been written. */
  finish(): void {
    this.socket.destroySoon();
  }
}

// Forwarded data arrives in fresh buffers, which V8 counts as growth of the heap. Once the heap has doubled
// (config/node-flags.ts), V8 marks the whole heap, which would happen several times a second during heavy forwarding.
// The buffers are all in the young generation, so an earlier minor collection frees them in about a millisecond.
// The interval must stay below the size of an idle agent's heap, which is about 19 MiB.
const GC_INTERVAL_BYTES = 12 << 20;

let bytesSinceGc = 0;

/**
 * Counts bytes that were received in newly allocated buffers, and forces a minor garbage collection every
 * `GC_INTERVAL_BYTES`.
 */
export function countForwardedBytes(bytes: number): void {
  bytesSinceGc += bytes;
  if (bytesSinceGc < GC_INTERVAL_BYTES) return;
  bytesSinceGc = 0;
  collectGarbage('minor');
}
