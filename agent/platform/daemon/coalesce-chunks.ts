// Bounds the heap that a stream takes while the agent does not read the stream. A high-water mark counts bytes, but
// Node.js queues an object for each read, DATA frame or TLS record. A peer can make each of those a single byte,
// and each object keeps the whole buffer of a read alive.
import type { Readable } from 'node:stream';

// A block holds fewer than the 1024 gRPC messages that the agent accepts in one chunk.
const BLOCK_BYTES = 4096;

// No quota counts the queue of a paused stream. Node.js's default is 64 KiB, and has no public setter per stream.
const HIGH_WATER_MARK_BYTES = 16 << 10;

/** Makes a stream of bytes copy the chunks that arrive behind an unread chunk, and join the small ones. */
export function coalesceQueuedChunks(stream: Readable): void {
  const { _readableState: state } = stream as unknown as { _readableState: { highWaterMark: number } };
  state.highWaterMark = Math.min(state.highWaterMark, HIGH_WATER_MARK_BYTES);
  const [push, read] = [stream.push.bind(stream), stream.read.bind(stream)];
  // The block exists only behind an unread chunk, so the next read() always passes the block on in time.
  let block: Buffer | undefined;
  let filled = 0;
  const flush = (): void => {
    const queued = block?.subarray(0, filled);
    [block, filled] = [undefined, 0];
    if (queued !== undefined) push(queued);
  };
  stream.read = (size?: number): unknown => {
    if (size !== 0) flush();
    return read(size);
  };
  stream.push = (chunk: Buffer | null): boolean => {
    if (chunk === null || filled + chunk.length > BLOCK_BYTES) flush();
    if (chunk === null || stream.readableLength === 0) return push(chunk);
    if (chunk.length > BLOCK_BYTES) return push(Buffer.from(chunk));
    block ??= Buffer.allocUnsafeSlow(BLOCK_BYTES);
    filled += chunk.copy(block, filled);
    return stream.readableLength < stream.readableHighWaterMark;
  };
}
