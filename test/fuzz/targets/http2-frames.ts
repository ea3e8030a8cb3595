// Fuzzes the filter in front of Node.js's HTTP/2 parser. Wherever the peer's bytes are split into chunks, the
// filter must reach the same verdict, pass the bytes unchanged, and pass no frame of the wrong size.
//
// Covers: agent/cluster/rpc/frame-filter.ts
import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { createFrameCheck, FrameFilter } from '../../../agent/cluster/rpc/frame-filter';
import { FuzzInput, type FuzzTarget } from '../input';

// From RFC 9113, sections 3.4, 4 and 6.
const PREFACES = { client: Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), server: Buffer.alloc(0) };
const HEADER_BYTES = 9;
const MAX_PAYLOAD_BYTES = 16_384;
const [HEADERS, PUSH_PROMISE, GOAWAY, CONTINUATION] = [1, 5, 7, 9];
const FIXED_SIZES: Readonly<Record<number, number>> = { 2: 5, 3: 4, 6: 8, 8: 4 };

type Role = keyof typeof PREFACES;

/** Returns a frame whose payload is either short, or near the size limit. */
function buildFrame(input: FuzzInput): Buffer {
  const code = input.byte();
  const bytes = code < 253 ? code % 32 : MAX_PAYLOAD_BYTES + code - 254;
  const frame = Buffer.alloc(HEADER_BYTES + bytes, 0xff);
  frame.set([0, bytes >> 8, bytes & 0xff, input.byte() % 16, input.byte()]);
  return frame;
}

/** Returns the chunks that the HTTP/2 session would receive, or undefined if the filter has closed the socket. */
async function passThroughFilter(peer: Role, chunks: readonly Buffer[]): Promise<Buffer[] | undefined> {
  const socket = Object.assign(new PassThrough(), { setNoDelay: () => undefined });
  const parts: Buffer[] = [];
  const filter = new FrameFilter(socket as unknown as Socket, peer);
  filter.on('data', (part: Buffer) => parts.push(part));
  for (const chunk of chunks) {
    socket.push(chunk);
    await setImmediate();
  }
  const isRejected = socket.destroyed;
  filter.destroy();
  return isRejected ? undefined : parts;
}

function checkFrames(peer: Role, stream: Buffer, parts: readonly Buffer[]): void {
  let offset = 0;
  let isClosing = false;
  const boundaries = [0, ...parts.map((part) => (offset += part.length))];
  for (let at = PREFACES[peer].length; at + HEADER_BYTES <= stream.length;) {
    const [start, bytes, type] = [at, stream.readUIntBE(at, 3), stream.readUInt8(at + 3)];
    assert(type <= CONTINUATION && type !== PUSH_PROMISE && bytes <= MAX_PAYLOAD_BYTES);
    assert.equal(bytes, FIXED_SIZES[type] ?? bytes);
    isClosing ||= peer === 'client' && type === GOAWAY;
    // No chunk may complete both an earlier frame and the header of a new stream.
    if (type === HEADERS)
      assert(
        !isClosing && boundaries.some((boundary) => boundary >= start && boundary < start + HEADER_BYTES),
      );
    at += HEADER_BYTES + bytes;
  }
}

export const fuzz: FuzzTarget = async (data) => {
  const input = new FuzzInput(data);
  const peer = input.pick<Role>(['client', 'server']);
  let offset = 0;
  const starts = [0, ...input.list(() => (offset += input.byte()))];
  const stream = Buffer.concat([PREFACES[peer], ...input.list(() => buildFrame(input)), input.rest()]);
  const chunks = starts.map((start, index) => stream.subarray(start, starts[index + 1]));
  const parts = await passThroughFilter(peer, chunks);
  assert.equal(parts === undefined, createFrameCheck(peer)(stream) === undefined);
  if (parts === undefined) return;
  assert(Buffer.concat(parts).equals(stream));
  checkFrames(peer, stream, parts);
};
