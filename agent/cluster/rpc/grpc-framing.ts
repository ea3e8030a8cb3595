// Splits the bytes of a gRPC stream into messages, in place of the splitter of grpc-js. That splitter lets a
// peer exhaust the agent's memory before the gate (gate.ts) sees a message, and has no options to prevent it:
// - grpc-js inflates all compressed messages of a chunk concurrently, each to the maximum message size.
// - grpc-js keeps an object for every fragment of a message, and a fragment can be a single byte.
import { StreamDecoder } from '@grpc/grpc-js/build/src/stream-decoder';

const HEADER_BYTES = 5; // a compression flag and a big-endian u32 length
// grpc-js queues all messages of a chunk before it applies backpressure. Agents send one message per chunk.
const MAX_MESSAGES_PER_CHUNK = 1024;

/** Reassembles the length-prefixed messages of one stream. */
export class MessageSplitter {
  private readonly header = Buffer.alloc(HEADER_BYTES);
  /** The header while the length is unknown, and then the whole message. */
  private target = this.header;
  private filled = 0;

  /** @param maxBytes the largest message, or -1 for no limit */
  constructor(private readonly maxBytes: number) {}

  /**
   * Returns the messages that the chunk completes, each with its header.
   *
   * @throws if a message is compressed or too large, or the chunk has too many messages
   */
  write(chunk: Buffer): Buffer[] {
    const messages: Buffer[] = [];
    for (let offset = 0; offset < chunk.length;) {
      const copied = chunk.copy(this.target, this.filled, offset);
      offset += copied;
      this.filled += copied;
      if (this.target === this.header && this.filled === HEADER_BYTES) this.target = this.allocateMessage();
      if (this.filled < this.target.length) continue;
      if (messages.push(this.target) > MAX_MESSAGES_PER_CHUNK)
        throw new Error('Received too many messages at once');
      [this.target, this.filled] = [this.header, 0];
    }
    return messages;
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
}

/** Makes all gRPC clients and servers of this process use `MessageSplitter`. */
export function installMessageSplitter(): void {
  StreamDecoder.prototype.write = function (this: PatchedDecoder, chunk: Buffer): Buffer[] {
    this.splitter ??= new MessageSplitter(this.maxReadMessageLength);
    return this.splitter.write(chunk);
  };
}
