// Frames of krg's native programs: cut, passed on, addressed, and wait statuses in words.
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
} from '../../../../../agent/platform/native/frames';

test('frames come out whole however the bytes are cut', () => {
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

test('a frame goes on as it came, and its front says whom it is for, wherever it was cut', () => {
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

test('an impossible length is an error, not a wait for gigabytes', () => {
  const bad = encodeFrame(FRAME.data);
  bad.writeUInt32LE(0x7fffffff, 0);
  expect(() => new FrameReader().push(bad)).toThrow(/invalid length/);
  bad.writeUInt32LE(0, 0);
  expect(() => new FrameReader().push(bad)).toThrow(/invalid length/);
});

test('a frame of a shim finds its deputy by channel or PID; agents keep their own frames', () => {
  const channel = Buffer.from([7, 0, 0, 0]);
  const pid = Buffer.from([0x42, 0, 1, 0, 0, 0, 0, 0]);
  expect(routeOf({ type: FRAME.data, payload: channel })).toEqual({ channel: 7 });
  expect(routeOf({ type: FRAME.exit, payload: pid })).toEqual({ pid: 0x10042 });
  expect(routeOf({ type: FRAME.hello, payload: Buffer.alloc(0) })).toBe('all');
  expect(isEndToEnd({ type: FRAME.offset, payload: channel })).toBe(true);
  expect(isEndToEnd({ type: FRAME.state, payload: channel })).toBe(false);
});

test('wait statuses read as people say them', () => {
  const payload = Buffer.alloc(8);
  payload.writeUInt32LE(65602, 0);
  payload.writeUInt32LE(3 << 8, 4);
  expect(readExit({ type: FRAME.exit, payload })).toEqual({ pid: 65602, status: 768 });
  expect(describeStatus(768)).toBe('exit status 3');
  expect(describeStatus(9)).toBe('signal 9');
  expect(describeStatus(11 | 0x80)).toBe('signal 11');
});

test('a deputy speaks of its own process and its own channels, whatever its user has it say', () => {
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
  // what the home's agent says of a deputy that is stopped, and what only a shim does
  for (const type of [FRAME.stop, FRAME.deputies, FRAME.exit, FRAME.stopped, FRAME.offset, FRAME.demand])
    expect(isAccepted(type, 0x42, 0, 1, 0, 0, 0, 0, 0)).toBe(false);
});
