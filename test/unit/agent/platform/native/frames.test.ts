// Tests the frames that the agent exchanges with krg's C programs: reassembly, forwarding, routing, and the
// formatting of wait statuses. The deputy (on the home node) and the shim (on the remote node) relay the
// streams and signals of a migrated process.
import {
  describeStatus,
  encodeFrame,
  FRAME,
  FrameReader,
  isEndToEnd,
  isAllowedFromDeputy,
  readExit,
  routeOf,
  type ReceivedFrame,
} from '../../../../../agent/platform/wire/frames';

test('reassembles frames however the byte stream is split', () => {
  const bytes = Buffer.concat([
    encodeFrame(FRAME.data, Buffer.from('abc')),
    encodeFrame(FRAME.link),
    encodeFrame(FRAME.exit, Buffer.alloc(8, 1)),
  ]);
  for (let step = 1; step <= bytes.length; step++) {
    const reader = new FrameReader();
    const frames = [];
    for (let offset = 0; offset < bytes.length; offset += step)
      frames.push(...reader.push(bytes.subarray(offset, offset + step)));
    expect(frames.map((frame) => [frame.type, frame.payload.length])).toEqual([
      [FRAME.data, 3],
      [FRAME.link, 0],
      [FRAME.exit, 8],
    ]);
  }
});

test('preserves the raw bytes and the routing prefix of a frame at any split point', () => {
  const payload = Buffer.from([7, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9, 9, 9]);
  const bytes = encodeFrame(FRAME.data, payload);
  for (let splitAt = 1; splitAt < bytes.length; splitAt++) {
    const reader = new FrameReader();
    const [frame] = [...reader.push(bytes.subarray(0, splitAt)), ...reader.push(bytes.subarray(splitAt))];
    expect(Buffer.concat(frame?.pieces ?? [])).toEqual(bytes);
    expect(frame?.payload).toEqual(payload);
    expect(routeOf(frame?.routingPrefix ?? { type: 0, payload: bytes })).toEqual({ channel: 7 });
  }
});

test('throws on an invalid length instead of waiting for gigabytes', () => {
  const bad = encodeFrame(FRAME.data);
  bad.writeUInt32LE(0x7fffffff, 0);
  expect(() => new FrameReader().push(bad)).toThrow(/invalid length/);
  bad.writeUInt32LE(0, 0);
  expect(() => new FrameReader().push(bad)).toThrow(/invalid length/);
});

test("routes a shim's frame to a deputy by channel or PID, and does not forward frames for the agent", () => {
  const channel = Buffer.from([7, 0, 0, 0]);
  const pid = Buffer.from([0x42, 0, 1, 0, 0, 0, 0, 0]);
  expect(routeOf({ type: FRAME.data, payload: channel })).toEqual({ channel: 7 });
  expect(routeOf({ type: FRAME.exit, payload: pid })).toEqual({ pid: 0x10042 });
  expect(routeOf({ type: FRAME.hello, payload: Buffer.alloc(0) })).toBe('all');
  expect(isEndToEnd({ type: FRAME.offset, payload: channel })).toBe(true);
  expect(isEndToEnd({ type: FRAME.state, payload: channel })).toBe(false);
});

test('decodes and describes wait statuses', () => {
  const payload = Buffer.alloc(8);
  payload.writeUInt32LE(65602, 0);
  payload.writeUInt32LE(3 << 8, 4);
  expect(readExit({ type: FRAME.exit, payload })).toEqual({ pid: 65602, status: 768 });
  expect(describeStatus(768)).toBe('exit status 3');
  expect(describeStatus(9)).toBe('signal 9');
  expect(describeStatus(11 | 0x80)).toBe('signal 11');
});

test("accepts only frames about a deputy's own process and channels, because the user controls the deputy", () => {
  const isAccepted = (type: number, ...payload: number[]): boolean => {
    const [frame] = new FrameReader().push(encodeFrame(type, Buffer.from(payload)));
    return isAllowedFromDeputy(frame as ReceivedFrame, 0x10042, (channel) => channel === 7);
  };
  const hello = (...channels: number[]): number[] => [
    ...[1, 0, 0, channels.length, 0],
    ...channels.flatMap((channel) => [channel, 0, ...Array<number>(9).fill(0)]),
    1,
  ];
  for (const type of [FRAME.data, FRAME.ack, FRAME.eof, FRAME.hup, FRAME.tty]) {
    expect([
      isAccepted(type, 7, 0, 1),
      isAccepted(type, 8, 0, 1),
      isAccepted(type, 7, 1, 1),
      isAccepted(type, 7),
    ]).toEqual([true, false, false, false]);
  }
  for (const type of [FRAME.signal, FRAME.groupSignal]) {
    expect(isAccepted(type, 1, 0, 0, 0, 0x42, 0, 1, 0, 9, 0, 0, 0)).toBe(true);
    expect(isAccepted(type, 1, 0, 0, 0, 0x43, 0, 1, 0, 9, 0, 0, 0)).toBe(false);
  }
  expect(
    [hello(), hello(7), hello(7, 8), hello(7).slice(0, 9), [1, 1, 0, 0, 0]].map((payloadBytes) =>
      isAccepted(FRAME.hello, ...payloadBytes),
    ),
  ).toEqual([true, true, false, false, false]);
  // Only the home node's agent (for a stopped deputy) or a shim may send these frames.
  for (const type of [FRAME.stop, FRAME.deputies, FRAME.exit, FRAME.stopped, FRAME.offset, FRAME.demand])
    expect(isAccepted(type, 0x42, 0, 1, 0, 0, 0, 0, 0)).toBe(false);
});
