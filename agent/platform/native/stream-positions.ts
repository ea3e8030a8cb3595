// Handles the stream offsets of a checkpoint of a process tree that runs on a remote node. The offsets come
// from the STATE frames of the shim, the tree's parent on that node. The home node forwards the offsets in
// CHECKPOINT frames to the deputies, the relays that replay the streams after a restart. See
// docs/design/fault-tolerance.md.
import type { StreamPosition } from '../daemon/record-store';
import { MAX_CHANNELS } from './channel';
import { decodeControl } from '../wire/control';
import { FRAME, FrameReader } from '../wire/frames';

// The bytes of a ChannelState besides its data. Padding with repeated fields would be slow to decode.
const MAX_OVERHEAD_BYTES = 128;

/**
 * Extracts the offsets of each stream from concatenated STATE frames. Throws if a frame's payload is
 * malformed, or if no shim could have sent its channel or offsets.
 */
export function readStreamPositions(states: Buffer): StreamPosition[] {
  const positions = new Map<number, StreamPosition>();
  for (const { type, payload } of new FrameReader().push(states)) {
    if (type !== FRAME.state) continue;
    const { channel, input, output } = decodeControl('ChannelState', payload);
    const inputBytes = input.offset + input.data.length;
    const outputBytes = output.offset + output.data.length;
    const isValid =
      channel < MAX_CHANNELS &&
      [inputBytes, outputBytes].every(Number.isSafeInteger) &&
      payload.length - input.data.length - output.data.length <= MAX_OVERHEAD_BYTES;
    if (!isValid) throw new Error(`invalid stream state for channel ${channel}`);
    // A channel with much buffered data has several frames, and the last frame wins.
    positions.set(channel, { channel, inputBytes, outputBytes });
  }
  return [...positions.values()];
}
