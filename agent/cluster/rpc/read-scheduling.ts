// Bounds the time that one turn of the event loop spends on unauthenticated connections. Node.js reads up to
// 2 MiB of every readable socket per turn. The TLS and HTTP/2 work for those bytes happens before the gate (gate.ts)
// sees a message, and the sender chooses how costly each byte is. A socket that waits here loses nothing.
import type { Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';

const SLICE_MS = 20;
const MAX_READING_HANDSHAKES = 4;
const ROTATION_INTERVAL_MS = 4;
const MAX_REST_MS = 100;

/** The libuv stream of a socket. `reading` is whether the socket's JavaScript stream wants data. */
interface StreamHandle {
  readonly reading?: boolean;
  readStart(): void;
  readStop(): void;
}

// `socket.pause()` would not do: a paused socket keeps reading until it has buffered enough plaintext.
function setReading(socket: Socket, isAllowed: boolean): void {
  const { _handle: handle } = socket as { _handle?: StreamHandle | null };
  if (socket.destroyed) return;
  if (!isAllowed) handle?.readStop();
  else if (handle?.reading === true) handle.readStart();
}

/** The sockets that share the time slice, in the order in which they resume: the least recently read one first. */
const slicedSockets = new Set<Socket>();
let sliceStartMs: number | undefined;
let isResting = false;

// When the slice is used up, no socket is read for the rest of the turn, and then for as long as the slice took.
function onChunk(socket: Socket): void {
  if (slicedSockets.delete(socket)) slicedSockets.add(socket);
  if (isResting) return setReading(socket, false);
  if (sliceStartMs === undefined) setImmediate(() => (sliceStartMs = undefined));
  const usedMs = performance.now() - (sliceStartMs ??= performance.now());
  if (usedMs < SLICE_MS) return;
  setResting(true);
  setImmediate(() => setTimeout(setResting, Math.min(usedMs, MAX_REST_MS), false));
}

function setResting(value: boolean): void {
  isResting = value;
  for (const socket of slicedSockets) setReading(socket, !isResting);
}

/** Makes `socket` share one time slice per turn of the event loop with all other such sockets. */
export function shareReadSlice(socket: Socket): void {
  if (socket.destroyed) return;
  slicedSockets.add(socket);
  socket.once('close', () => slicedSockets.delete(socket));
  const push = socket.push.bind(socket);
  socket.push = (chunk: Buffer | null): boolean => {
    onChunk(socket);
    return push(chunk);
  };
}

/**
 * Reads only a few of a server's unfinished TLS handshakes at a time, in round-robin order. A time slice is
 * impossible here, because Node.js calls no JavaScript during a handshake.
 */
export class HandshakeRotation {
  private readonly reading = new Set<Socket>();
  private readonly waiting = new Set<Socket>();
  private isRotating = false;

  /** Adds a TCP socket that the TLS server has just wrapped. */
  add(socket: Socket): void {
    socket.once('close', () => this.remove(socket));
    if (!this.isRotating && this.reading.size < MAX_READING_HANDSHAKES) return void this.reading.add(socket);
    this.waiting.add(socket);
    process.nextTick(() => setReading(socket, false)); // after the TLS socket has started to read
    if (!this.isRotating) void this.rotate();
  }

  /** Removes a socket whose handshake has ended. */
  remove(socket: Socket): void {
    this.reading.delete(socket);
    if (this.waiting.delete(socket)) setReading(socket, true);
  }

  private async rotate(): Promise<void> {
    this.isRotating = true;
    while (this.waiting.size > 0) {
      const startMs = performance.now();
      await pause(ROTATION_INTERVAL_MS);
      this.stopReading();
      // A call from another node needs several turns, which must not all be long.
      const elapsedMs = performance.now() - startMs;
      if (elapsedMs > SLICE_MS) await pause(Math.min(elapsedMs, MAX_REST_MS));
      for (const socket of [...this.waiting].slice(0, MAX_READING_HANDSHAKES)) {
        this.remove(socket);
        this.reading.add(socket);
      }
    }
    this.isRotating = false;
  }

  private stopReading(): void {
    for (const socket of this.reading) {
      setReading(socket, false);
      this.waiting.add(socket);
    }
    this.reading.clear();
  }
}
