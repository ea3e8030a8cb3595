// Accumulates data that arrives in chunks, such as a task's messages and output, with bounded overhead.

const MERGE_LIMIT_BYTES = 65_536;

/**
 * Appends a chunk to `chunks`. Each Buffer costs a few hundred bytes however short it is, so a sender of
 * single bytes could otherwise exhaust the memory. Small chunks are therefore merged, like carries in a
 * binary counter. Each small chunk that remains is more than twice as long as the next, so few remain, whatever
 * lengths the sender chooses.
 */
export function appendChunk(chunks: Buffer[], chunk: Buffer): void {
  if (chunk.length === 0) return;
  let last = chunk;
  for (let previous = chunks.at(-1); previous !== undefined; previous = chunks.at(-1)) {
    if (previous.length > 2 * last.length || previous.length >= MERGE_LIMIT_BYTES) break;
    last = Buffer.concat([previous, last]);
    chunks.pop();
  }
  chunks.push(last);
}
