// Holds back the frames of one direction of a relay until the receiver's file cache is current, so that a
// program that learns of an event also sees the file changes that preceded the event.
import { FRAME, type ReceivedFrame } from '../../platform/native/frames';
import type { Barrier } from '../sandbox/file-barrier';

// Flow control keeps an honest sender far below this limit, except one with very many busy channels.
const MAX_HELD_BYTES = 16 << 20;
const PIECE_OVERHEAD_BYTES = 512; // the objects that represent a held frame
// These frames report no action of a program, so they wait only for the frames ahead of them.
const BOOKKEEPING: ReadonlySet<number> = new Set([FRAME.hello, FRAME.ack, FRAME.signalAck, FRAME.demand]);

/** Delivers frames in order, each after a barrier that started after the frame had arrived. */
export class BarrierQueue {
  private last = Promise.resolve();
  private heldBytes = 0;
  private lastAllocation: ArrayBufferLike | undefined;
  private isClosed = false;

  /** @param barrier undefined if frames need not wait */
  constructor(private readonly barrier?: Barrier) {}

  /** True if the caller must stop adding frames until some have been delivered. */
  get isFull(): boolean {
    return this.heldBytes > MAX_HELD_BYTES;
  }

  /** Calls `deliver` when the frame is due, unless the queue has been closed by then. */
  add({ type, pieces }: Pick<ReceivedFrame, 'type' | 'pieces'>, deliver: () => void): void {
    const passed = BOOKKEEPING.has(type) ? undefined : this.barrier?.();
    if (passed === undefined && this.heldBytes === 0) return deliver();
    const bytes = pieces.reduce((sum, piece) => sum + this.memoryOf(piece), 0);
    this.heldBytes += bytes;
    this.last = this.last.then(async () => {
      await passed;
      this.heldBytes -= bytes;
      if (!this.isClosed) deliver();
    });
  }

  // A piece is a view that keeps the socket's whole chunk in memory. Consecutive pieces can share a chunk.
  private memoryOf({ buffer }: Buffer): number {
    const isShared = buffer === this.lastAllocation;
    this.lastAllocation = buffer;
    return PIECE_OVERHEAD_BYTES + (isShared ? 0 : buffer.byteLength);
  }

  /** Drops the held frames. Their senders retransmit them on the next relay. */
  close(): void {
    this.isClosed = true;
  }
}
