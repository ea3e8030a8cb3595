// For how long saves build on earlier ones, which stay on disk for them. Pure.

const MAX_CHAIN_LENGTH = 8; // each costs who begins the program again a look
const MAX_CHAIN_SIZE_RATIO = 1.5; // times what a save takes that builds on none

/** Whether the next save may build on the last one, which has memory in parts of so many bytes, the oldest first. */
export function mayExtendChain(layerBytes: readonly number[]): boolean {
  const [fullBytes = 0] = layerBytes;
  const bytes = layerBytes.reduce((sum, layer) => sum + layer, 0);
  return layerBytes.length < MAX_CHAIN_LENGTH && bytes <= MAX_CHAIN_SIZE_RATIO * fullBytes;
}
