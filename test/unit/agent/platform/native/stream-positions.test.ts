// Tests extracting the stream positions at a checkpoint from the STATE frames of the shim, the process that
// relays the streams of a migrated process on the remote node.
import { encodeFrame, FRAME, STATE_CONTINUES } from '../../../../../agent/platform/native/frames';
import { readStreamPositions } from '../../../../../agent/platform/native/stream-positions';

const u16 = (value: number): Buffer => Buffer.from(Uint16Array.of(value).buffer);
const u32 = (value: number): Buffer => Buffer.from(Uint32Array.of(value).buffer);
const u64 = (value: number): Buffer => Buffer.from(BigUint64Array.of(BigInt(value)).buffer);

/**
 * Builds one entry of a STATE frame, with the input that was received but not read, and the output that was
 * written but not acknowledged.
 */
const entry = (
  channel: number,
  received: number,
  unread: string,
  acknowledged: number,
  unsent: string,
): Buffer =>
  Buffer.concat([
    ...[u16(channel), Buffer.of(0), u64(received), u32(unread.length), Buffer.from(unread)],
    ...[u64(acknowledged), u32(unsent.length), Buffer.from(unsent)],
  ]);

test('computes the position after all received input and written output, across several entries', () => {
  const first = [u32(STATE_CONTINUES), u16(1), entry(0, 10, 'abc', 0, '')];
  const last = [u16(1), u32(65_601), u32(4), u16(2), entry(0, 14, 'defg', 0, ''), entry(3, 0, '', 100, 'xy')];
  const states = [first, last].map((parts) => encodeFrame(FRAME.state, Buffer.concat(parts)));
  expect(readStreamPositions(Buffer.concat(states))).toEqual([
    { channel: 0, inputBytes: 14, outputBytes: 0 },
    { channel: 3, inputBytes: 0, outputBytes: 102 },
  ]);
});
