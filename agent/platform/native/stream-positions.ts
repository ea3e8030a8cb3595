// Handles the stream offsets of a checkpoint of a process tree that runs on a remote node. The offsets come
// from the STATE frames of the shim, the tree's parent on that node. The home node forwards the offsets in
// CHECKPOINT frames to the deputies, the relays that replay the streams after a restart. See
// docs/design/fault-tolerance.md.
import type { StreamPosition } from '../daemon/record-store';
import { FRAME, FrameReader, STATE_CONTINUES } from './frames';

const COUNT_BYTES = 8;

/**
 * Extracts the offsets of each stream from concatenated STATE frames. Throws if a frame's payload is
 * truncated.
 */
export function readStreamPositions(states: Buffer): StreamPosition[] {
  const positions = new Map<number, StreamPosition>();
  for (const { type, payload } of new FrameReader().push(states)) {
    if (type !== FRAME.state) continue;
    let at = payload.readUInt32LE(0) === STATE_CONTINUES ? 4 : 2 + COUNT_BYTES * payload.readUInt16LE(0);
    const count = payload.readUInt16LE(at);
    at += 2;
    for (let entry = 0; entry < count; entry++) {
      const channel = payload.readUInt16LE(at);
      const inputBytes = Number(payload.readBigUInt64LE(at + 3));
      at += 15 + payload.readUInt32LE(at + 11);
      const outputBytes = Number(payload.readBigUInt64LE(at)) + payload.readUInt32LE(at + 8);
      at += 12 + payload.readUInt32LE(at + 8);
      // a channel with much buffered data has several entries; the last wins
      positions.set(channel, { channel, inputBytes, outputBytes });
    }
  }
  return [...positions.values()];
}
