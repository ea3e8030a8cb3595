// Sets the size of the buffers that Node.js allocates implicitly, and that no memory quota counts.

/** Applies the size to the calling thread. A small buffer keeps its whole pool alive, by default 64 KiB. */
export function limitImplicitBuffers(): void {
  Buffer.poolSize = 8 << 10;
}
