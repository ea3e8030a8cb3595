// Where the streams of a body stood when it was saved, as its shim's STATE says, and what its deputies are told of
// that (SAVED).
import type { StreamPosition } from '../daemon/record-store';
import { FRAME, FrameReader, STATE_CONTINUES } from './frames';

/**
 * What a SAVED is about: it is about to be saved, it was, it was begun again from there; nothing has to be kept; it is about
 * to be saved, and its output waits for that.
 */
export const SAVED = { keep: 0, done: 1, restarted: 2, discard: 3, hold: 4 } as const;

const COUNT_BYTES = 8;
const POSITION_BYTES = 18;

/** By STATE frames, one behind the other. Throws when they are cut short. */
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
      positions.set(channel, { channel, inputBytes, outputBytes }); // a long one has several entries
    }
  }
  return [...positions.values()];
}

/** What SAVED says. `incarnation`: as which it was begun again. */
export function encodeSaved(
  action: keyof typeof SAVED,
  generation = 0,
  positions: readonly StreamPosition[] = [],
): Buffer {
  const head = Buffer.alloc(5);
  head.writeUInt8(SAVED[action], 0);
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
