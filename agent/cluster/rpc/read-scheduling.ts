// Bounds the time that one turn of the event loop spends on the sockets of possible attackers. Node.js reads up to
// 2 MiB of every readable socket per turn. The TLS and HTTP/2 work for those bytes happens before the gate (gate.ts)
// sees a message, and the sender chooses how costly each byte is. A socket that waits here loses nothing.
import type { Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { createGuarantee } from './budget-group';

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

/** The sockets of one sender, in the order in which they resume. */
class Reader {
  readonly sockets = new Set<Socket>();
  readonly guarantee = createGuarantee();
  isStopped = false;

  setStopped(isStopped: boolean): void {
    if (isStopped === this.isStopped) return;
    this.isStopped = isStopped;
    for (const socket of this.sockets) setReading(socket, !isStopped);
  }
}

/**
 * Gives all senders one time slice per turn, because one attacker can control many senders. When the slice is used
 * up, no socket is read for the rest of the turn. A quiet sender, which is within its guarantee (budget-group.ts),
 * resumes in the next turn. The other senders rest for as long as the slice took, and the least costly one resumes first.
 */
class ReadScheduler {
  private readonly readers = new Map<string, Reader>();
  /** The time of each sender in this turn. The time between two chunks counts for the sender of the first chunk. */
  private readonly usedMs = new Map<string, number>();
  private slice: { readonly startMs: number; key: string; chunkMs: number } | undefined;
  private isSliceUsedUp = false;
  private restTimer: NodeJS.Timeout | undefined;

  add(socket: Socket, key: string): void {
    const reader = this.readers.get(key) ?? new Reader();
    this.readers.set(key, reader);
    reader.sockets.add(socket);
    socket.once('close', () => {
      reader.sockets.delete(socket);
      // A sender must not regain its guarantee by reconnecting.
      for (const [other, { sockets, guarantee }] of this.readers)
        if (sockets.size === 0 && guarantee.isFull(performance.now())) this.readers.delete(other);
    });
  }

  onChunk(socket: Socket, key: string): void {
    const reader = this.readers.get(key);
    if (reader?.sockets.delete(socket) === true) reader.sockets.add(socket);
    if (reader?.isStopped === true) setReading(socket, false);
    const nowMs = performance.now();
    if (this.slice === undefined) setImmediate(() => this.endTurn());
    const slice = (this.slice ??= { startMs: nowMs, key, chunkMs: nowMs });
    this.account(slice, nowMs);
    slice.key = key;
    if (this.isSliceUsedUp || nowMs - slice.startMs < SLICE_MS) return;
    this.isSliceUsedUp = true;
    for (const other of this.readers.values()) other.setStopped(true);
  }

  private account(slice: { readonly key: string; chunkMs: number }, nowMs: number): void {
    this.usedMs.set(slice.key, (this.usedMs.get(slice.key) ?? 0) + nowMs - slice.chunkMs);
    slice.chunkMs = nowMs;
  }

  private endTurn(): void {
    const { slice } = this;
    const nowMs = performance.now();
    this.slice = undefined;
    if (slice !== undefined && this.isSliceUsedUp) {
      this.account(slice, nowMs);
      for (const [key, ms] of this.usedMs) this.readers.get(key)?.guarantee.take(ms, nowMs);
      for (const reader of this.readers.values()) reader.setStopped(reader.guarantee.balance(nowMs) < 0);
      this.restTimer ??= setTimeout(() => this.endRest(), Math.min(nowMs - slice.startMs, MAX_REST_MS));
    }
    this.usedMs.clear();
    this.isSliceUsedUp = false;
  }

  private endRest(): void {
    this.restTimer = undefined;
    const nowMs = performance.now();
    // epoll reports the sockets in the order in which they resume.
    const byBalance = (left: Reader, right: Reader): number =>
      right.guarantee.balance(nowMs) - left.guarantee.balance(nowMs);
    for (const reader of [...this.readers.values()].sort(byBalance)) reader.setStopped(false);
  }
}

const [localUsers, otherMachines] = [new ReadScheduler(), new ReadScheduler()];

/**
 * Makes `socket` share a time slice per turn of the event loop. Local users share one slice, and other machines another.
 *
 * @param sender the UID of a local user, or a name for the sender on another machine
 */
export function shareReadSlice(socket: Socket, sender: number | string): void {
  if (socket.destroyed) return;
  const [scheduler, key] = [typeof sender === 'number' ? localUsers : otherMachines, String(sender)];
  scheduler.add(socket, key);
  const push = socket.push.bind(socket);
  socket.push = (chunk: Buffer | null): boolean => {
    scheduler.onChunk(socket, key);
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
