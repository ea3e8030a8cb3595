// Checks the header of every HTTP/2 frame from a peer that is not a member, before Node.js parses the frame.
// The parser, nghttp2, runs in the agent's own process, and before version 1.68.1 aborts that process on a frame
// of the wrong size (CVE-2026-27135). A distribution may link such a version. Node.js 26.8 aborts if a new stream
// follows in the chunk in which the session was destroyed, so the filter starts a new chunk for each stream.
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { coalesceQueuedChunks } from '../../platform/daemon/coalesce-chunks';
import { shareReadSlice } from './read-scheduling';

// The constants are from RFC 9113, sections 3.4, 4 and 6.
const CLIENT_PREFACE_BYTES = 24;
const HEADER_BYTES = 9;
const MAX_PAYLOAD_BYTES = 16_384; // krg never raises SETTINGS_MAX_FRAME_SIZE
const MAX_PAUSE_MS = 30_000;
const MAX_PARTS_PER_CHUNK = 1024; // far more than the number of concurrent streams
const [HEADERS, GOAWAY] = [1, 7];
const [ACK, PADDED, PRIORITY] = [0x1, 0x8, 0x20];

/** For each type of frame that gRPC uses: whether a payload size is valid with these flags. */
const IS_VALID_SIZE: Readonly<Record<number, (bytes: number, flags: number) => boolean>> = {
  0: (_, flags) => (flags & PADDED) === 0, // DATA
  1: (bytes, flags) => (flags & PADDED) === 0 && ((flags & PRIORITY) === 0 || bytes >= 5), // HEADERS
  2: (bytes) => bytes === 5, // PRIORITY
  3: (bytes) => bytes === 4, // RST_STREAM
  4: (bytes, flags) => ((flags & ACK) === 0 ? bytes % 6 === 0 : bytes === 0), // SETTINGS
  6: (bytes) => bytes === 8, // PING
  7: (bytes) => bytes >= 8, // GOAWAY
  8: (bytes) => bytes === 4, // WINDOW_UPDATE
  9: () => true, // CONTINUATION
};

/** The role of the peer that sends the frames. */
type Role = 'client' | 'server';

/**
 * Returns a function to call for each received chunk. The function splits the chunk before each HEADERS frame,
 * or returns undefined at the first invalid frame.
 */
export function createFrameCheck(peer: Role): (chunk: Buffer) => Buffer[] | undefined {
  const header = Buffer.alloc(HEADER_BYTES);
  let headerBytes = 0;
  let at = peer === 'client' ? CLIENT_PREFACE_BYTES : 0; // of the next header byte, relative to the next chunk
  let isClosing = false;
  // After a client's GOAWAY, Node.js refuses a new stream from inside the parser, which then uses the freed stream.
  const isValidOrder = (type: number): boolean => {
    isClosing ||= peer === 'client' && type === GOAWAY;
    return !isClosing || type !== HEADERS;
  };
  return (chunk) => {
    const starts = [0];
    while (at < chunk.length) {
      header[headerBytes++] = chunk.readUInt8(at++);
      if (headerBytes < HEADER_BYTES) continue;
      const [bytes, type] = [header.readUIntBE(0, 3), header.readUInt8(3)];
      const isValid = IS_VALID_SIZE[type]?.(bytes, header.readUInt8(4));
      if (isValid !== true || bytes > MAX_PAYLOAD_BYTES || !isValidOrder(type)) return undefined;
      if (type === HEADERS && at > HEADER_BYTES) starts.push(at - HEADER_BYTES);
      headerBytes = 0;
      at += bytes;
    }
    at -= chunk.length;
    if (starts.length > MAX_PARTS_PER_CHUNK) return undefined;
    return starts.map((start, index) => chunk.subarray(start, starts[index + 1]));
  };
}

/**
 * Takes the place of `socket` in an HTTP/2 session, and closes the connection at the first invalid frame.
 *
 * After a protocol error, Node.js stops reading, and may wait forever for its last write. The filter therefore
 * also closes the connection at the end of the input, when the session has stopped reading, or when a write stays
 * blocked. After a graceful close, Node.js would wait forever for the peer's half, so that wait is limited too.
 */
export class FrameFilter extends Duplex {
  private pauseTimer: NodeJS.Timeout | undefined;
  /** Runs during a write, and after the last one. */
  private writeTimer: NodeJS.Timeout | undefined;

  /** @param options.sharesReadSlice see `shareReadSlice` */
  constructor(
    readonly socket: Socket,
    peer: Role,
    { sharesReadSlice = false }: { readonly sharesReadSlice?: boolean } = {},
  ) {
    // The filter queues the parts of one chunk at most, because a high-water mark counts bytes and not objects.
    super({ readableHighWaterMark: 0 });
    coalesceQueuedChunks(socket);
    if (sharesReadSlice) shareReadSlice(socket);
    const check = createFrameCheck(peer);
    socket.setNoDelay();
    socket.on('data', (chunk: Buffer) => {
      const parts = check(chunk);
      if (parts === undefined) this.destroy();
      for (const part of parts ?? []) if (!this.destroyed && !this.push(part)) this.pauseSocket();
    });
    socket.once('end', () => this.destroy());
    socket.on('error', () => this.destroy()).once('close', () => this.destroy());
    if (socket.destroyed) this.destroy();
  }

  private pauseSocket(): void {
    this.socket.pause();
    this.pauseTimer ??= this.destroyLater();
  }

  private destroyLater(): NodeJS.Timeout {
    return setTimeout(() => this.destroy(), MAX_PAUSE_MS).unref();
  }

  override _read(): void {
    clearTimeout(this.pauseTimer);
    this.pauseTimer = undefined;
    this.socket.resume();
  }

  // A failed write closes the socket, which ends the session.
  override _writev(writes: { chunk: Buffer }[], done: () => void): void {
    const last = writes.at(-1);
    const finish = (): void => {
      clearTimeout(this.writeTimer);
      done();
    };
    this.writeTimer = this.destroyLater();
    this.socket.cork();
    for (const write of writes) this.socket.write(write.chunk, write === last ? finish : undefined);
    this.socket.uncork();
  }

  override _final(done: () => void): void {
    this.writeTimer = this.destroyLater();
    this.socket.end(() => done());
  }

  override _destroy(_error: Error | null, done: (error: null) => void): void {
    clearTimeout(this.pauseTimer);
    clearTimeout(this.writeTimer);
    this.socket.destroy();
    done(null);
  }
}
