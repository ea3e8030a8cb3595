// Limits the chain of incremental checkpoints. An incremental checkpoint stores only changed memory, so all
// earlier layers of the chain must stay on disk. The function is pure; agent/checkpoint/incremental.ts calls
// it to choose between an incremental and a full checkpoint.

const MAX_CHAIN_LENGTH = 8; // each layer adds a lookup to a restart
const MAX_CHAIN_SIZE_RATIO = 1.5; // relative to the size of the full checkpoint

/**
 * Returns whether the next checkpoint may be incremental.
 *
 * @param layerBytes the size of each memory layer of the latest checkpoint, oldest first; the first layer is
 *   the full checkpoint
 */
export function mayExtendChain(layerBytes: readonly number[]): boolean {
  const [fullBytes = 0] = layerBytes;
  const bytes = layerBytes.reduce((sum, layer) => sum + layer, 0);
  return layerBytes.length < MAX_CHAIN_LENGTH && bytes <= MAX_CHAIN_SIZE_RATIO * fullBytes;
}
