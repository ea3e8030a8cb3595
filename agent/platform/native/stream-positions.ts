// Handles the stream offsets of a checkpoint of a process tree that runs on a remote node. The offsets come
// from the STATE frames of the shim, the tree's parent on that node. The home node forwards the offsets in
// CHECKPOINT frames to the deputies, the relays that replay the streams after a restart. See
// docs/design/fault-tolerance.md.
import type { StreamPosition } from '../daemon/record-store';
import { decodeControl } from './control';
import { FRAME, FrameReader } from './frames';

/**
 * Extracts the offsets of each stream from concatenated STATE frames. Throws if a frame's payload is
 * malformed.
 */
export function readStreamPositions(states: Buffer): StreamPosition[] {
  const positions = new Map<number, StreamPosition>();
  for (const { type, payload } of new FrameReader().push(states)) {
    if (type !== FRAME.state) continue;
    const { channel, input, output } = decodeControl('ChannelState', payload);
    // A channel with much buffered data has several frames, and the last frame wins.
    positions.set(channel, {
      channel,
      inputBytes: input.offset + input.data.length,
      outputBytes: output.offset + output.data.length,
    });
  }
  return [...positions.values()];
}
