// The agent's limits on the frames that it relays to a deputy or a shim. An honest sender respects the
// flow-control window of each channel, but an untrusted node or a user's deputy can send anything.
import { mayQueueGrow } from '../../cluster/rpc/heap-guard';
import type { FramedSocket } from '../../platform/native/framed-socket';
import type { ReceivedFrame } from '../../platform/wire/frames';

const BYTES_PER_CHANNEL = 1 << 20; // WINDOW_BYTES of native/streams/channel.h
const BASE_BYTES = 4 << 20; // a queued frame also keeps its neighbors in memory
const PIECE_OVERHEAD_BYTES = 256; // the objects that represent a queued write

/**
 * Bounds the memory of the frames that wait for one deputy or shim. After an overflow, all frames are dropped
 * until that receiver has read its queue.
 *
 * The relay is never paused instead, because the tree's other deputies and the lease depend on the relay.
 */
export class RelayWindow {
  private queuedBytes = 0;
  private lastAllocation: ArrayBufferLike | undefined;
  private readonly maxBytes: number;
  hasOverflowed = false;

  /** @param onRecovered called when the receiver has caught up after an overflow, and so needs a retransmission */
  constructor(
    private readonly link: Pick<FramedSocket, 'forward' | 'closed'>,
    channelCount: number,
    private readonly onRecovered: () => void,
  ) {
    this.maxBytes = BASE_BYTES + channelCount * BYTES_PER_CHANNEL;
  }

  /** Sends a frame, or drops the frame if the window is full. */
  forward(frame: ReceivedFrame): void {
    this.hasOverflowed ||= this.queuedBytes > this.maxBytes || !mayQueueGrow(this.queuedBytes);
    if (this.hasOverflowed) return;
    const bytes = frame.pieces.reduce((sum, piece) => sum + this.memoryOf(piece), 0);
    this.queuedBytes += bytes;
    this.link.forward(frame, () => this.release(bytes));
  }

  // A piece is a view that keeps the socket's whole chunk in memory. Consecutive pieces can share a chunk.
  private memoryOf({ buffer }: Buffer): number {
    const isShared = buffer === this.lastAllocation;
    this.lastAllocation = buffer;
    return PIECE_OVERHEAD_BYTES + (isShared ? 0 : buffer.byteLength);
  }

  private release(bytes: number): void {
    this.queuedBytes -= bytes;
    if (!this.hasOverflowed || this.queuedBytes > 0) return;
    this.hasOverflowed = false;
    if (!this.link.closed) this.onRecovered();
  }
}
