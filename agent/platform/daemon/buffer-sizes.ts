// Sets the sizes of the buffers that Node.js allocates implicitly, and that no memory quota counts.
import { setDefaultHighWaterMark } from 'node:stream';

/**
 * Applies the sizes to the calling thread. Node.js's defaults are 64 KiB each. A small buffer keeps its whole pool
 * alive, and each paused stream of a peer holds up to its high-water mark.
 */
export function limitImplicitBuffers(): void {
  Buffer.poolSize = 8 << 10;
  setDefaultHighWaterMark(false, 16 << 10);
}
