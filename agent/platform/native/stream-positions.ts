// Handles the stream offsets of a checkpoint of a process tree that runs on a remote node. The offsets come
// from the STATE frames of the shim, the tree's parent on that node. The home node forwards the offsets in
// CHECKPOINT frames to the deputies, the relays that replay the streams after a restart. See
// docs/design/fault-tolerance.md.
import type { StreamPosition } from '../daemon/record-store';
import { FRAME, FrameReader, STATE_CONTINUES } from './frames';

/**
 * The events of a CHECKPOINT frame, numbered as in native/deputy/checkpoints.c:
 * - `keep`: a checkpoint is about to be taken, so start recording the streams.
 * - `done`: a checkpoint was taken.
 * - `restarted`: the tree was restarted from a checkpoint.
 * - `discard`: the recorded data is no longer needed.
 * - `hold`: start recording, and withhold output until a checkpoint covers the output.
 */
export const CHECKPOINT_EVENT = { keep: 0, done: 1, restarted: 2, discard: 3, hold: 4 } as const;

const COUNT_BYTES = 8;
const POSITION_BYTES = 18;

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

/**
 * Encodes the payload of a CHECKPOINT frame. For `restarted`, `generation` is the tree's migration counter
 * after the restart.
 */
export function encodeCheckpointEvent(
  action: keyof typeof CHECKPOINT_EVENT,
  generation = 0,
  positions: readonly StreamPosition[] = [],
): Buffer {
  const head = Buffer.alloc(5);
  head.writeUInt8(CHECKPOINT_EVENT[action], 0);
  head.writeUInt32LE(generation, 1);
  const entries = positions.map(({ channel, inputBytes, outputBytes }) => {
    const entry = Buffer.alloc(POSITION_BYTES);
    entry.writeUInt16LE(channel, 0);
    entry.writeBigUInt64LE(BigInt(inputBytes), 2);
    entry.writeBigUInt64LE(BigInt(outputBytes), 10);
    return entry;
  });
  return Buffer.concat([head, ...entries]);
}
