// Tests extracting the stream positions at a checkpoint from the STATE frames of the shim, the process that
// relays the streams of a migrated process on the remote node.
import { encodeControl, type BufferedData } from '../../../../../agent/platform/wire/control';
import { encodeFrame, FRAME } from '../../../../../agent/platform/wire/frames';
import { readStreamPositions } from '../../../../../agent/platform/native/stream-positions';

const buffered = (offset: number, text: string): BufferedData => ({
  offset,
  data: Buffer.from(text),
  isWriterClosed: false,
  isReaderClosed: false,
});

const state = (channel: number, input: BufferedData, output: BufferedData): Buffer =>
  encodeFrame(FRAME.state, encodeControl('ChannelState', { channel, input, output }));

test('computes the position after all received input and written output, across several frames', () => {
  const states = [
    state(0, buffered(7, 'abc'), buffered(0, '')),
    state(0, buffered(10, 'defg'), buffered(0, '')),
    state(3, buffered(0, ''), buffered(100, 'xy')),
    encodeFrame(
      FRAME.stateEnd,
      encodeControl('SignalCounts', { counts: [{ pid: 65_601, lastSequence: 4 }] }),
    ),
  ];
  expect(readStreamPositions(Buffer.concat(states))).toEqual([
    { channel: 0, inputBytes: 14, outputBytes: 0 },
    { channel: 3, inputBytes: 0, outputBytes: 102 },
  ]);
});
