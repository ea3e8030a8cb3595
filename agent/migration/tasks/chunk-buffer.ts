// Bytes that come in pieces and are kept until all are there.

const MERGE_LIMIT_BYTES = 65_536;

/**
 * Adds a piece to those that are kept. Small ones are joined, in turns as digits are carried: each costs some
 * hundred bytes, however short it is, and who sends single bytes shall not fill the memory with them.
 */
export function appendChunk(chunks: Buffer[], chunk: Buffer): void {
  if (chunk.length === 0) return;
  let last = chunk;
  for (let previous = chunks.at(-1); previous !== undefined; previous = chunks.at(-1)) {
    if (previous.length > last.length || previous.length >= MERGE_LIMIT_BYTES) break;
    last = Buffer.concat([previous, last]);
    chunks.pop();
  }
  chunks.push(last);
}
