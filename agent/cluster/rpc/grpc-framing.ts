// Splits the bytes of a gRPC stream into messages, in place of the splitter of grpc-js. That splitter lets a
// peer exhaust the agent's memory before the gate (gate.ts) sees a message, and has no options to prevent it:
// - grpc-js inflates all compressed messages of a chunk concurrently, each to the maximum message size.
// - grpc-js keeps an object for every fragment of a message, and a fragment can be a single byte.
// - grpc-js limits each message, but not the incomplete messages of all calls together.
import type { Http2Stream } from 'node:http2';
import { BaseServerInterceptingCall } from '@grpc/grpc-js/build/src/server-interceptors';
import { StreamDecoder } from '@grpc/grpc-js/build/src/stream-decoder';
import { Subchannel } from '@grpc/grpc-js/build/src/subchannel';
import { coalesceQueuedChunks } from '../../platform/daemon/coalesce-chunks';
import { guardAgainstFloods, limitFragments } from './http2-floods';
import { budgetOf, MAX_OVERDRAFT_MS, type PeerBudget, type Sender } from './peer-budget';

/** The channel option that names the `Sender` of a client's responses. */
export const SENDER_OPTION = 'krg.sender';

const HEADER_BYTES = 5; // a compression flag and a big-endian u32 length
// grpc-js queues all messages of a chunk before it applies backpressure. Agents send one message per chunk.
const MAX_MESSAGES_PER_CHUNK = 1024;
const QUEUED_MESSAGE_BYTES = 256; // an estimate of the objects that grpc-js keeps for each message
const FRAGMENT_COST_MS = 0.01; // an estimate for a chunk that completes no message, and so never reaches the gate

/** Reassembles the length-prefixed messages of one stream. */
export class MessageSplitter {
  private readonly header = Buffer.alloc(HEADER_BYTES);
  /** The header while the length is unknown, and then the whole message. */
  private target = this.header;
  private filled = 0;

  private reservedBytes = 0;
  /** Reserved for the messages of the last chunk, which wait in grpc-js until the first one has been handled. */
  private queuedBytes = 0;

  /**
   * @param maxBytes the largest message, or -1 for no limit
   * @param budget pays for incomplete messages; undefined for a local caller
   * @param isStreaming false if the peer may send only one message
   */
  constructor(
    private readonly maxBytes: number,
    private readonly budget?: PeerBudget,
    private readonly isStreaming = true,
  ) {}

  /** Drops the incomplete message, and returns its memory to the budget. */
  reset(): void {
    this.budget?.release(this.reservedBytes);
    [this.target, this.filled, this.reservedBytes] = [this.header, 0, 0];
  }

  /** Returns all memory to the budget. */
  close(): void {
    this.reset();
    this.chargeQueue(0);
  }

  /**
   * Returns the messages that the chunk completes, each with its header.
   *
   * @throws if a message is compressed or too large, the chunk has too many messages, or the budget is
   *   exhausted
   */
  write(chunk: Buffer): Buffer[] {
    const messages: Buffer[] = [];
    for (let offset = 0; offset < chunk.length;) {
      const copied = chunk.copy(this.target, this.filled, offset);
      offset += copied;
      this.filled += copied;
      if (this.target === this.header && this.filled === HEADER_BYTES) this.target = this.allocateMessage();
      if (this.filled < this.target.length) continue;
      if (messages.push(this.target) > (this.isStreaming ? MAX_MESSAGES_PER_CHUNK : 1))
        throw new Error('Received too many messages at once');
      this.reset();
    }
    if (this.filled > 0 && this.budget !== undefined) this.chargeFragment(this.budget);
    this.chargeQueue(Math.max(0, messages.length - 1));
    return messages;
  }

  private chargeQueue(messages: number): void {
    const bytes = messages * QUEUED_MESSAGE_BYTES;
    this.budget?.release(this.queuedBytes);
    this.queuedBytes = 0;
    if (bytes > 0 && this.budget?.reserve(bytes) === false)
      throw new Error('the peer has sent more messages at once than its budget allows');
    this.queuedBytes = bytes;
  }

  private chargeFragment(budget: PeerBudget): void {
    const bytes = this.target.length - this.reservedBytes;
    if (budget.delayMs() > MAX_OVERDRAFT_MS || !budget.reserve(bytes)) {
      this.reset();
      throw new Error('the peer has sent more incomplete messages than its budget allows');
    }
    this.reservedBytes += bytes;
    budget.chargeArrival(FRAGMENT_COST_MS);
  }

  private allocateMessage(): Buffer<ArrayBuffer> {
    const length = this.header.readUInt32BE(1);
    if (this.header[0] !== 0) throw new Error('Received a compressed message, which krg does not accept');
    if (this.maxBytes !== -1 && length > this.maxBytes)
      throw new Error(`Received message larger than max (${length} vs ${this.maxBytes})`);
    const message = Buffer.allocUnsafe(HEADER_BYTES + length);
    this.header.copy(message);
    return message;
  }
}

interface PatchedDecoder {
  readonly maxReadMessageLength: number;
  splitter?: MessageSplitter;
  countChunk?: ReturnType<typeof limitFragments>;
}

function chargeStream(
  decoder: PatchedDecoder,
  stream: Http2Stream,
  sender: Sender,
  isStreaming = true,
): void {
  const splitter = new MessageSplitter(decoder.maxReadMessageLength, budgetOf(sender), isStreaming);
  decoder.splitter = splitter;
  decoder.countChunk = limitFragments(stream);
  guardAgainstFloods(stream);
  stream.once('close', () => splitter.close());
}

/** Returns the stream of a call. `call` is the argument of a server's interceptor. */
export function http2StreamOf(call: object): Http2Stream {
  const { stream, nextCall } = call as { stream?: Http2Stream; nextCall: object };
  return stream ?? http2StreamOf(nextCall);
}

/** Charges a call's incomplete requests to `sender`. `call` is the argument of a server's first interceptor. */
export function chargeIncompleteRequests(call: object, sender: Sender, isStreaming: boolean): void {
  chargeStream((call as { decoder: PatchedDecoder }).decoder, http2StreamOf(call), sender, isStreaming);
}

// A client's interceptors have no access to the stream, so the subchannel attaches the budget.
function chargeIncompleteResponses(): void {
  const createCall = Reflect.get(Subchannel.prototype, 'createCall');
  Subchannel.prototype.createCall = function (this: Subchannel, ...args) {
    const call = createCall.apply(this, args);
    const sender = (this as unknown as { options: Record<string, Sender | undefined> }).options[
      SENDER_OPTION
    ];
    const { decoder, http2Stream } = call as unknown as {
      decoder: PatchedDecoder;
      http2Stream: Http2Stream;
    };
    coalesceQueuedChunks(http2Stream);
    if (sender !== undefined) chargeStream(decoder, http2Stream, sender);
    return call;
  };
}

interface ServerCallInternals {
  readonly decoder: PatchedDecoder;
  readonly readQueue: unknown[];
}

// A caller can keep an HTTP/2 stream open after the call has ended, and the limits on open calls do not count such
// a stream. A server therefore drops the undelivered messages when the call ends, and drops an incomplete message
// when the caller half-closes the stream.
function discardUnreadRequests(): void {
  const methods = BaseServerInterceptingCall.prototype as unknown as Record<string, (() => void) | undefined>;
  for (const name of ['notifyOnCancel', 'handleEndEvent']) {
    const original = methods[name];
    if (original === undefined) throw new Error(`this version of grpc-js has no method ${name}`);
    methods[name] = function (this: ServerCallInternals): void {
      this.decoder.splitter?.reset();
      if (name === 'notifyOnCancel') this.readQueue.length = 0;
      original.call(this);
    };
  }
}

/** Makes all gRPC clients and servers of this process use `MessageSplitter`. */
export function installMessageSplitter(): void {
  chargeIncompleteResponses();
  discardUnreadRequests();
  StreamDecoder.prototype.write = function (this: PatchedDecoder, chunk: Buffer): Buffer[] {
    this.splitter ??= new MessageSplitter(this.maxReadMessageLength);
    let messages: Buffer[] = [];
    try {
      messages = this.splitter.write(chunk);
      return messages;
    } finally {
      // grpc-js keeps passing the chunks of a stream that has failed.
      this.countChunk?.(chunk.length, messages.length);
    }
  };
}
