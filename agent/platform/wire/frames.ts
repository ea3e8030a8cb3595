// Encodes, decodes and routes the frames that the agent exchanges with krg's C helpers and relays between
// nodes. Does no I/O. proto/native/control.proto defines the frame types.
//
// The relayed frames travel between the deputies, which replace migrated processes on their home node, and
// the shim, which is the parent of those processes on the remote node. A channel is one relayed pipe, socket
// or terminal.
import { FRAME } from '../../../proto/generated/control';
import { decodeControl, encodeControl, type Outputs } from './control';

export { FRAME };

/** Whether the frame is part of a shim's reply to DETACH, which the next shim receives. */
export function isStateFrame({ type }: Pick<Frame, 'type'>): boolean {
  return type === FRAME.state || type === FRAME.stateEnd;
}

// The frame types that a deputy may send about one of its channels, and about its process.
const DEPUTY_CHANNEL_FRAMES: ReadonlySet<number> = new Set([
  FRAME.data,
  FRAME.ack,
  FRAME.eof,
  FRAME.hup,
  FRAME.tty,
  FRAME.offset,
]);
const DEPUTY_PROCESS_FRAMES: ReadonlySet<number> = new Set([FRAME.signal, FRAME.groupSignal]);
// The frame types whose raw payload starts with a channel ID. A shim may send all of these types.
const CHANNEL_FRAMES: ReadonlySet<number> = new Set([...DEPUTY_CHANNEL_FRAMES, FRAME.demand]);
// The messages of a shim that name a process, by frame type.
const SHIM_PROCESS_MESSAGES = new Map<
  number,
  'RootStop' | 'DeputyStop' | 'ProcessStatus' | 'SignalCount' | 'ParentSignal' | 'RootLeadership'
>([
  [FRAME.stopped, 'RootStop'],
  [FRAME.continued, 'DeputyStop'],
  [FRAME.exit, 'ProcessStatus'],
  [FRAME.signalAck, 'SignalCount'],
  [FRAME.parentSignal, 'ParentSignal'],
  [FRAME.leader, 'RootLeadership'],
]);

const FIRST_AGENT_FRAME = 32;
export const HEADER_BYTES = 5;
const CHANNEL_ID_BYTES = 2;
const MAX_PIECES = 256; // per frame; a peer could otherwise make each byte of a frame a separate object
// Each frame costs a few hundred bytes of the heap. A socket's chunk of 64 KiB completes at most 13,108 frames.
const MAX_FRAMES_PER_CHUNK = 16_384;
const MAX_CHECKED_MESSAGE_BYTES = 2048; // the largest is the HELLO of a deputy with 64 channels
/** The protocol's maximum frame length. A larger length means that the stream is out of sync. */
export const MAX_FRAME_BYTES = 1 << 20;

export interface Frame {
  readonly type: number;
  readonly payload: Buffer;
}

export interface JoinTarget {
  readonly pid: number;
  readonly generation: number;
}

/**
 * Encodes a frame as a little-endian u32 length, a u8 type and the payload. The length counts the type and
 * the payload.
 */
export function encodeFrame(type: number, payload: Buffer = Buffer.alloc(0)): Buffer {
  const head = Buffer.alloc(5);
  head.writeUInt32LE(payload.length + 1, 0);
  head.writeUInt8(type, 4);
  return Buffer.concat([head, payload]);
}

/**
 * A received frame, including its header, as slices of the socket's chunks. The frame can thus be forwarded
 * without copying.
 */
export class ReceivedFrame implements Frame {
  constructor(
    readonly type: number,
    readonly pieces: readonly Buffer[],
  ) {}

  get payload(): Buffer {
    const [first = Buffer.alloc(0)] = this.pieces;
    return (this.pieces.length === 1 ? first : Buffer.concat(this.pieces)).subarray(HEADER_BYTES);
  }

  /** A view with enough of the payload to route the frame. Avoids concatenating the pieces of stream data. */
  get routingPrefix(): Frame {
    const [first] = this.pieces;
    return !CHANNEL_FRAMES.has(this.type) ||
      first === undefined ||
      first.length < HEADER_BYTES + CHANNEL_ID_BYTES
      ? this
      : { type: this.type, payload: first.subarray(HEADER_BYTES) };
  }
}

// Returns the total size of the header and the payload. Throws if the length is invalid.
function readFrameLength(header: Buffer, offset: number): number {
  const length = header.readUInt32LE(offset);
  const type = header.readUInt8(offset + 4);
  if (length < 1 || length > MAX_FRAME_BYTES)
    throw new Error(`frame of type ${type} has invalid length ${length}`);
  return 4 + length;
}

/** Splits a byte stream into frames. Both methods throw on an invalid length. */
export class FrameReader {
  private pieces: Buffer[] = [];
  private bufferedBytes = 0;
  private frameLength: number | undefined; // of the current frame; undefined until its header is complete

  /** Returns the frames that a chunk completes. Also throws on more than `MAX_FRAMES_PER_CHUNK` frames. */
  push(chunk: Buffer): ReceivedFrame[] {
    const frames: ReceivedFrame[] = [];
    if (this.read(chunk, (frame) => frames.push(frame) < MAX_FRAMES_PER_CHUNK) < chunk.length)
      throw new Error(`the data has more than ${MAX_FRAMES_PER_CHUNK} frames`);
    return frames;
  }

  /**
   * Passes the frames that a chunk completes to `onFrame`, until `onFrame` returns false.
   *
   * @returns the number of bytes consumed; the caller must pass the rest of the chunk again
   */
  read(chunk: Buffer, onFrame: (frame: ReceivedFrame) => boolean): number {
    let offset = 0;
    while (offset < chunk.length) {
      offset += this.consume(chunk, offset);
      if (this.bufferedBytes === this.frameLength && !onFrame(this.finishFrame())) break;
    }
    return offset;
  }

  private consume(chunk: Buffer, offset: number): number {
    if (this.bufferedBytes === 0 && chunk.length - offset >= HEADER_BYTES)
      this.frameLength = readFrameLength(chunk, offset);
    const piece = chunk.subarray(offset, offset + (this.frameLength ?? HEADER_BYTES) - this.bufferedBytes);
    this.pieces.push(piece);
    this.bufferedBytes += piece.length;
    if (this.pieces.length > MAX_PIECES) this.pieces = [Buffer.concat(this.pieces)];
    if (this.frameLength === undefined && this.bufferedBytes === HEADER_BYTES) {
      this.pieces = [Buffer.concat(this.pieces)];
      this.frameLength = readFrameLength(this.pieces[0] as Buffer, 0);
    }
    return piece.length;
  }

  private finishFrame(): ReceivedFrame {
    const frame = new ReceivedFrame((this.pieces[0] as Buffer).readUInt8(4), this.pieces);
    this.pieces = [];
    this.bufferedBytes = 0;
    this.frameLength = undefined;
    return frame;
  }
}

/** Whether a frame travels between a deputy and a shim, so that the agents only forward the frame. */
export function isEndToEnd(frame: Frame): boolean {
  return frame.type < FIRST_AGENT_FRAME;
}

/**
 * The recipient of a frame from a shim: the deputy that holds a channel, the deputy with a PID, or all
 * deputies.
 */
export type Route = { readonly channel: number } | { readonly pid: number } | 'all';

/**
 * Decodes a message of a deputy or a shim that the agent checks and then forwards unchanged. Returns undefined
 * unless the payload is the canonical encoding of a message, which is the encoding that the C programs produce.
 * protobufjs and protobuf-c may read other encodings differently, such as an overlong number, so the receiver
 * could see another PID than the agent has checked.
 */
function decodeCanonical<Name extends keyof Outputs>(name: Name, payload: Buffer): Outputs[Name] | undefined {
  if (payload.length > MAX_CHECKED_MESSAGE_BYTES) return undefined;
  try {
    const message = decodeControl(name, payload);
    return encodeControl(name, message as never).equals(payload) ? message : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Determines which deputy must receive a frame from a shim. Returns undefined if the frame is malformed, or if
 * no shim sends frames of that type to deputies.
 */
export function routeOf(frame: Frame): Route | undefined {
  if (frame.type === FRAME.hello) return 'all';
  const { type, payload } = frame;
  if (CHANNEL_FRAMES.has(type))
    return payload.length < CHANNEL_ID_BYTES ? undefined : { channel: payload.readUInt16LE(0) };
  const name = SHIM_PROCESS_MESSAGES.get(type);
  const message = name && decodeCanonical(name, payload);
  return message && { pid: message.pid };
}

/**
 * Whether the shim of a tree may send this frame. A shim may refer only to the tree's `pids`. The message of an
 * allowed frame other than HELLO can be decoded without an error.
 */
export function isAllowedFromShim(frame: Frame, pids: readonly number[]): boolean {
  if (frame.type === FRAME.lease) return decodeCanonical('LeaseRenewal', frame.payload) !== undefined;
  const route = routeOf(frame);
  return route !== undefined && (route === 'all' || !('pid' in route) || pids.includes(route.pid));
}

/**
 * Whether the deputy of process `pid` may send this frame. A deputy may refer only to its own process and
 * channels. The deputy's user can make the deputy send anything, and the process tree can contain processes
 * of other users.
 */
export function isAllowedFromDeputy(
  frame: ReceivedFrame,
  pid: number,
  ownsChannel: (channel: number) => boolean,
): boolean {
  const { type, payload } = frame.routingPrefix;
  if (DEPUTY_CHANNEL_FRAMES.has(type))
    return payload.length >= CHANNEL_ID_BYTES && ownsChannel(payload.readUInt16LE(0));
  if (DEPUTY_PROCESS_FRAMES.has(type)) return decodeCanonical('RelayedSignal', payload)?.pid === pid;
  const hello = type === FRAME.hello ? decodeCanonical('StreamHello', payload) : undefined;
  return hello?.signalCounts.length === 0 && hello.streams.every(({ channel }) => ownsChannel(channel));
}

/**
 * Encodes the payload of a JOIN frame, with which a home node selects the migrated process tree that a relay
 * connection is for.
 */
export function encodeJoin(target: JoinTarget): Buffer {
  const payload = Buffer.alloc(8);
  payload.writeUInt32LE(target.pid, 0);
  payload.writeUInt32LE(target.generation, 4);
  return payload;
}

/** Decodes a JOIN frame. */
export function readJoin(frame: Frame): JoinTarget {
  return { pid: frame.payload.readUInt32LE(0), generation: frame.payload.readUInt32LE(4) };
}

/**
 * Encodes the payload of REFUSED, the negative reply to JOIN. `permanent` means that the process tree is gone
 * and a retry is pointless. `killed` adds that something has killed the job.
 */
export function encodeRefused(permanent: boolean | 'killed', message: string): Buffer {
  return Buffer.concat([Buffer.from([permanent === 'killed' ? 2 : Number(permanent)]), Buffer.from(message)]);
}

/** Decodes a REFUSED frame. */
export function readRefused({ payload }: Frame): { permanent: boolean | 'killed'; message: string } {
  const kind = payload.readUInt8(0);
  return { permanent: kind === 2 ? 'killed' : kind !== 0, message: payload.subarray(1).toString() };
}

/** Formats a waitpid(2) status as "exit status 3" or "signal 9". */
export function describeStatus(status: number): string {
  const signal = status & 0x7f;
  return signal === 0 ? `exit status ${(status >> 8) & 0xff}` : `signal ${signal}`;
}
