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
  isAllowedFromShim,
  routeOf,
  type ReceivedFrame,
} from '../../../../../agent/platform/wire/frames';
import { decodeControl, encodeControl } from '../../../../../agent/platform/wire/control';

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
  const pid = encodeControl('ProcessStatus', { pid: 0x10042, waitStatus: 0 });
  expect(routeOf({ type: FRAME.data, payload: channel })).toEqual({ channel: 7 });
  expect(routeOf({ type: FRAME.exit, payload: pid })).toEqual({ pid: 0x10042 });
  expect(routeOf({ type: FRAME.hello, payload: Buffer.alloc(0) })).toBe('all');
  expect(isEndToEnd({ type: FRAME.offset, payload: channel })).toBe(true);
  expect(isEndToEnd({ type: FRAME.state, payload: channel })).toBe(false);
});

test('describes wait statuses', () => {
  expect(describeStatus(768)).toBe('exit status 3');
  expect(describeStatus(9)).toBe('signal 9');
  expect(describeStatus(11 | 0x80)).toBe('signal 11');
});

test("accepts only frames about a deputy's own process and channels, because the user controls the deputy", () => {
  const isAccepted = (type: number, ...payload: number[]): boolean => {
    const [frame] = new FrameReader().push(encodeFrame(type, Buffer.from(payload)));
    return isAllowedFromDeputy(frame as ReceivedFrame, 0x10042, (channel) => channel === 7);
  };
  const hello = (channels: number[], signalCounts: { pid: number; lastSequence: number }[] = []): Buffer => {
    const streams = channels.map((channel) => ({ channel, receivedBytes: 2 ** 52, hasSeenEof: true }));
    return encodeControl('StreamHello', { signalCounts, streams, wantsReply: true });
  };
  const sender = { code: -1, senderPid: 1, senderUid: 0, value: { low: 0, high: 0 } };
  const signal = (pid: number): Buffer =>
    encodeControl('RelayedSignal', { pid, sequence: 1, signal: 9, ...sender });
  for (const type of [FRAME.data, FRAME.ack, FRAME.eof, FRAME.hup, FRAME.tty]) {
    expect([
      isAccepted(type, 7, 0, 1),
      isAccepted(type, 8, 0, 1),
      isAccepted(type, 7, 1, 1),
      isAccepted(type, 7),
    ]).toEqual([true, false, false, false]);
  }
  for (const type of [FRAME.signal, FRAME.groupSignal]) {
    expect(isAccepted(type, ...signal(0x10042))).toBe(true);
    expect(isAccepted(type, ...signal(0x10043))).toBe(false);
  }
  expect(
    [
      hello([]),
      hello(Array<number>(64).fill(7)),
      hello([7, 8]),
      hello([7]).subarray(0, 9),
      hello([], [{ pid: 1, lastSequence: 1 }]),
    ].map((payloadBytes) => isAccepted(FRAME.hello, ...payloadBytes)),
  ).toEqual([true, true, false, false, false]);
  // Only the home node's agent (for a stopped deputy) or a shim may send these frames.
  for (const type of [FRAME.stop, FRAME.deputies, FRAME.exit, FRAME.stopped, FRAME.demand])
    expect(isAccepted(type, ...signal(0x10042))).toBe(false);
});

test('rejects an encoding in which the agent and the C programs could read different PIDs', () => {
  const rest = { sequence: 1, signal: 9, code: 0, senderPid: 0, senderUid: 0, value: { low: 0, high: 0 } };
  // A decoder that misjudges the length of the number skips the two fields with PID 1, as protobufjs 7 did.
  const overlongSequence = [0x10, 0x81, 0x80, 0x80, 0x80, 0x80, 0];
  const smuggled = Buffer.from([...overlongSequence, 0x08, 1, 0x08, 1]);
  const payload = Buffer.concat([encodeControl('RelayedSignal', { pid: 2, ...rest }), smuggled]);
  expect(decodeControl('RelayedSignal', payload).pid).toBe(1);
  const [frame] = new FrameReader().push(encodeFrame(FRAME.signal, payload));
  expect(isAllowedFromDeputy(frame as ReceivedFrame, 1, () => true)).toBe(false);
  const exit = Buffer.concat([encodeControl('ProcessStatus', { pid: 2, waitStatus: 0 }), smuggled]);
  expect(isAllowedFromShim({ type: FRAME.exit, payload: exit }, [1])).toBe(false);
});

test("accepts only a shim's well-formed messages about the tree's processes, at any split point", () => {
  const exit = encodeControl('ProcessStatus', { pid: 0x10042, waitStatus: 768 });
  const bytes = encodeFrame(FRAME.exit, exit);
  for (let splitAt = 1; splitAt < bytes.length; splitAt++) {
    const reader = new FrameReader();
    const [frame] = [...reader.push(bytes.subarray(0, splitAt)), ...reader.push(bytes.subarray(splitAt))];
    expect(isAllowedFromShim((frame as ReceivedFrame).routingPrefix, [0x10042])).toBe(true);
  }
  expect(isAllowedFromShim({ type: FRAME.exit, payload: exit }, [0x10043])).toBe(false);
  expect(isAllowedFromShim({ type: FRAME.stop, payload: exit }, [0x10042])).toBe(false);
  for (const type of [FRAME.exit, FRAME.lease, FRAME.data])
    expect(isAllowedFromShim({ type, payload: exit.subarray(0, 1) }, [0x10042])).toBe(false);
});
