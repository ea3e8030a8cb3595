// Limits the main thread's time for record writes that may lag behind the state in memory. Each write blocks the
// agent for two fsyncs, and a user can cause thousands of changes at once, for example by killing a large tree.
import { TokenBucket, type BucketLimits } from './token-bucket';

/** In milliseconds of elapsed time. A smaller share lets the records on disk lag further during a burst. */
const WRITE_TIME: BucketLimits = { capacity: 100, refillPerMs: 0.1 };

/** Writes each changed item immediately while time is left. Otherwise the items wait, oldest first. */
export class DeferredWrites<Item> {
  private readonly timeMs = new TokenBucket(WRITE_TIME);
  private readonly waiting = new Set<Item>();
  private timer: NodeJS.Timeout | undefined;

  /** @param write writes the item's current state, and must not throw */
  constructor(private readonly write: (item: Item) => void) {}

  /** Requests a write. An item that is already waiting is written only once. */
  add(item: Item): void {
    this.waiting.add(item);
    if (this.timer === undefined) this.writeDue();
  }

  /** Writes all waiting items, regardless of the time. Call before the agent exits. */
  flush(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
    for (const item of this.waiting) this.write(item);
    this.waiting.clear();
  }

  private writeDue(): void {
    this.timer = undefined;
    for (const item of this.waiting) {
      const startMs = performance.now();
      const delayMs = this.timeMs.delayMs(startMs);
      if (delayMs > 0) {
        this.timer = setTimeout(() => this.writeDue(), Math.ceil(delayMs)).unref();
        return;
      }
      this.waiting.delete(item);
      this.write(item);
      this.timeMs.take(performance.now() - startMs, startMs);
    }
  }
}
