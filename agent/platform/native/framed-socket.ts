// Frames in and out of one socket, without copying what is only carried.
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { encodeFrame, FrameReader, type ReceivedFrame } from './frames';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

// A sender is asked to wait above this. Far above a socket's own mark, so that it is not stopped and started
// for every frame.
const HIGH_WATER_BYTES = 1 << 18;

interface FramedEvents {
  frame: [ReceivedFrame];
  close: [];
  drain: [];
}

export class FramedSocket extends EventEmitter<FramedEvents> {
  private readonly reader = new FrameReader();

  constructor(protected readonly socket: Socket) {
    super();
    socket.on('data', (chunk) => this.receive(chunk));
    socket.on('close', () => this.emit('close'));
    socket.on('drain', () => this.emit('drain'));
    socket.on('error', () => socket.destroy()); // 'close' follows and is what owners act on
  }

  protected receive(chunk: Buffer): void {
    countForwardedBytes(chunk.length);
    try {
      for (const frame of this.reader.push(chunk)) this.emit('frame', frame);
    } catch (error) {
      this.socket.destroy(error as Error); // out of step: a fresh connection starts clean
    }
  }

  /** Sends a frame; false means that the other side is slow and the caller should wait for 'drain'. */
  send(type: number, payload?: Buffer): boolean {
    return this.sendEncoded(encodeFrame(type, payload));
  }

  /** Passes a frame on as it came; answers as `send` does. */
  forward(frame: ReceivedFrame): boolean {
    if (frame.pieces.length === 1) return this.sendEncoded(frame.pieces[0] as Buffer);
    this.socket.cork(); // one system call for all its pieces
    for (const piece of frame.pieces) this.sendEncoded(piece);
    this.socket.uncork();
    return this.isBelowHighWater;
  }

  /** Sends frames that are encoded already, as `Body.detach` returns them. */
  sendEncoded(frames: Buffer): boolean {
    if (!this.socket.writable) return true; // no drain would ever come of a closed one
    this.socket.write(frames);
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
    this.socket.destroy();
  }

  /** Closes when everything sent has gone out. */
  finish(): void {
    this.socket.destroySoon();
  }
}

// Garbage collection for bytes that only pass through.

type CollectGarbage = (options: { type: 'minor' }) => void;

// When buffers since the last collection reach a limit (tens of MiB) V8 marks the whole heap, several times a
// second for bytes that pass through. They are all young, and to collect those takes a millisecond.
const GC_INTERVAL_BYTES = 12 << 20;

let bytesSinceGc = 0;
let collect: CollectGarbage | undefined;

function exposeGc(): CollectGarbage {
  setFlagsFromString('--expose-gc');
  return runInNewContext('gc') as CollectGarbage;
}

/** Tells of bytes that were received in buffers of their own and have been passed on. */
export function countForwardedBytes(bytes: number): void {
  bytesSinceGc += bytes;
  if (bytesSinceGc < GC_INTERVAL_BYTES) return;
  bytesSinceGc = 0;
  collect ??= exposeGc();
  collect({ type: 'minor' });
}
