// Fuzzes the splitting of byte streams into relay frames, and the routing of those frames.
// The result must not depend on how the stream is divided into chunks. A frame that passes the check for a
// shim or a deputy must be safe to route, and must name only the sender's own process.
//
// Covers: agent/platform/wire/frames.ts
import assert from 'node:assert/strict';
import { decodeControl } from '../../../agent/platform/wire/control';
import {
  encodeFrame,
  FRAME,
  FrameReader,
  isAllowedFromDeputy,
  isAllowedFromShim,
  isEndToEnd,
  readJoin,
  readRefused,
  routeOf,
  type ReceivedFrame,
} from '../../../agent/platform/wire/frames';
import { FuzzInput, unlessRejected, type FuzzTarget } from '../input';

const [PID, CHANNEL] = [1, 1];
const PID_FIELD = [0x08, PID]; // starts every message about a process
const TRUNCATED = /^RangeError.*(out of range|outside buffer)/; // the relay's socket then closes

function chunksOf(stream: Buffer, size: number): Buffer[] {
  return Array.from({ length: Math.ceil(stream.length / size) }, (_, index) =>
    stream.subarray(index * size, (index + 1) * size),
  );
}

function splitFrames(chunks: readonly Buffer[]): ReceivedFrame[] | undefined {
  const reader = new FrameReader();
  return unlessRejected(/has invalid length/, () => chunks.flatMap((chunk) => reader.push(chunk)));
}

function checkFrame(frame: ReceivedFrame): void {
  const { type, payload, routingPrefix } = frame;
  if (isEndToEnd(frame) && isAllowedFromShim(routingPrefix, [PID])) {
    const route = routeOf(routingPrefix);
    assert.deepEqual(route, routeOf(frame));
    if (typeof route === 'object' && 'pid' in route) assert.deepEqual([...payload.subarray(0, 2)], PID_FIELD);
  }
  if (isAllowedFromDeputy(frame, PID, (channel) => channel === CHANNEL) && type !== FRAME.hello)
    assert(
      isEndToEnd(frame) &&
        (payload.readUInt16LE(0) === CHANNEL || decodeControl('RelayedSignal', payload).pid === PID),
    );
  unlessRejected(TRUNCATED, () => [readRefused(frame), readJoin(frame)]);
}

function playFrames(input: FuzzInput, chunkBytes: number): void {
  const stream = Buffer.concat([...input.list(() => encodeFrame(input.byte(), input.bytes())), input.rest()]);
  const encode = (frames: readonly ReceivedFrame[] | undefined): Buffer | undefined =>
    frames && Buffer.concat(frames.map(({ type, payload }) => encodeFrame(type, payload)));
  const frames = splitFrames(chunksOf(stream, chunkBytes));
  const joined = encode(frames);
  assert.deepEqual(joined, encode(splitFrames([stream])));
  assert(joined?.equals(stream.subarray(0, joined.length)) ?? true);
  frames?.forEach(checkFrame);
}

export const fuzz: FuzzTarget = (data) => {
  const input = new FuzzInput(data, ['\x01\0', '\x01\0\0\0', '\0\0', 'x'.repeat(300)]);
  input.byte(); // unused, but part of the corpus
  playFrames(input, 1 + input.byte());
};
