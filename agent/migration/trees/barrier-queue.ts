// Holds back the frames of one direction of a relay until the receiver's file cache is current, so that a
// program that learns of an event also sees the file changes that preceded the event.
import { TimeSlice } from '../../platform/daemon/time-slice';
import { FRAME, type ReceivedFrame } from '../../platform/wire/frames';
import type { Barrier } from '../sandbox/file-barrier';

// Flow control keeps an honest sender far below this limit, except one with very many busy channels.
const MAX_HELD_BYTES = 16 << 20;
const PIECE_OVERHEAD_BYTES = 512; // the objects that represent a held frame
// These frames report no action of a program, so they wait only for the frames ahead of them.
const BOOKKEEPING: ReadonlySet<number> = new Set([FRAME.hello, FRAME.ack, FRAME.signalAck, FRAME.demand]);

interface HeldFrame {
  readonly bytes: number;
  readonly deliver: () => void;
  /** The frame is due once this many barriers have passed. */
  readonly barrierCount: number;
}

/**
 * Delivers frames in order, each after a barrier that started after the frame had arrived. The other node can
 * keep a barrier from ever passing, so the queue waits for one barrier at a time, and no barrier refers to a frame.
 */
export class BarrierQueue {
  private held: HeldFrame[] = [];
  private heldBytes = 0;
  /** Lowered while memory is scarce. Changes only in `add`, so that the caller notices each change. */
  private lastAllocation: ArrayBufferLike | undefined;
  private startedCount = 0;
  private isWaiting = false;

  /** @param barrier undefined if frames need not wait */
  constructor(private readonly barrier?: Barrier) {}

  /** True if the caller must stop adding frames until some have been delivered. */
  get isFull(): boolean {
    return this.heldBytes > MAX_HELD_BYTES;
  }

  /** Calls `deliver` when the frame is due, unless the queue has been cleared by then. */
  add({ type, pieces }: Pick<ReceivedFrame, 'type' | 'pieces'>, deliver: () => void): void {
    const needsBarrier = this.barrier !== undefined && !BOOKKEEPING.has(type);
    if (!needsBarrier && this.heldBytes === 0) return deliver();
    const bytes = pieces.reduce((sum, piece) => sum + this.memoryOf(piece), 0);
    this.heldBytes += bytes;
    this.held.push({ bytes, deliver, barrierCount: needsBarrier ? this.startedCount + 1 : 0 });
    if (this.isWaiting) return;
    this.isWaiting = true;
    queueMicrotask(() => void this.deliverAll()); // the frames of one chunk share a barrier
  }

  private async deliverAll(): Promise<void> {
    while (this.held.length > 0) {
      this.startedCount++;
      await this.barrier?.();
      await this.deliverDue();
    }
    this.isWaiting = false;
  }

  private async deliverDue(): Promise<void> {
    const { held } = this;
    const slice = new TimeSlice();
    const end = held.findIndex(({ barrierCount }) => barrierCount > this.startedCount);
    for (const { bytes, deliver } of held.splice(0, end < 0 ? held.length : end)) {
      if (this.held !== held) return; // the queue has been cleared
      this.heldBytes -= bytes;
      deliver();
      await slice.yieldIfExpired();
    }
  }

  // A piece is a view that keeps the socket's whole chunk in memory. Consecutive pieces can share a chunk.
  private memoryOf({ buffer }: Buffer): number {
    const isShared = buffer === this.lastAllocation;
    this.lastAllocation = buffer;
    return PIECE_OVERHEAD_BYTES + (isShared ? 0 : buffer.byteLength);
  }

  /** Drops the held frames. Their senders retransmit them on the next relay. */
  clear(): void {
    this.held = [];
    this.heldBytes = 0;
  }
}
