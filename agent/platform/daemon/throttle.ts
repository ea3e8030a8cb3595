// Charges the handling of a stream's data to a budget of CPU time, and pauses the stream while the budget is
// overdrawn. The sender is slowed down by backpressure, and loses nothing.
//
// All streams of one budget also share a time slice per turn of the event loop. A sender could otherwise complete
// one costly message on each stream at once, and stall the agent for their total cost.

const SLICE_MS = 20;
const MAX_REST_MS = 1000; // a relay must still answer pings in time
const NEGLIGIBLE_MS = 5; // so little use is carried into later turns, which saves a callback for most turns

/** The part of a budget (agent/cluster/rpc/peer-budget.ts) that a throttle needs. */
export interface TimeBudget {
  measure<Value>(work: () => Value, overheadMs: number): Value;
  delayMs(): number;
}

/**
 * The elapsed time that a budget's streams have used in this turn of the event loop. After a slow message, the
 * streams rest for as long as the message took, because another caller's request needs several turns.
 */
class TurnSlice {
  private usedMs = 0;
  private isResetScheduled = false;
  private restEndMs = 0;

  /** Returns for how long the streams must still rest. Zero or negative if they need not. */
  restMs(nowMs: number): number {
    return this.restEndMs - nowMs;
  }

  leftMs(nowMs: number): number {
    return this.restMs(nowMs) > 0 ? 0 : SLICE_MS - this.usedMs;
  }

  use(startMs: number, endMs: number): void {
    const ms = endMs - startMs;
    if (ms > 2 * SLICE_MS) this.restEndMs = endMs + Math.min(ms, MAX_REST_MS);
    this.usedMs += ms;
    if (this.usedMs < NEGLIGIBLE_MS || this.isResetScheduled) return;
    this.isResetScheduled = true;
    setImmediate(() => ([this.usedMs, this.isResetScheduled] = [0, false]));
  }
}

const slices = new WeakMap<TimeBudget, TurnSlice>();

export class Throttle {
  private timer: NodeJS.Timeout | undefined;
  private readonly slice: TurnSlice;
  private readonly waiting: (() => void)[] = [];

  /** @param onChange called when `isPaused` has changed, or the stream has delivered data during a pause */
  constructor(
    private readonly budget: TimeBudget,
    private readonly onChange: () => void,
  ) {
    this.slice = slices.get(budget) ?? new TurnSlice();
    slices.set(budget, this.slice);
  }

  get isPaused(): boolean {
    return this.timer !== undefined;
  }

  /** Runs `work`, which handles data from the stream, now or in a later turn. Work keeps its order. */
  run(work: () => void): void {
    this.waiting.push(work);
    if (this.isPaused) this.onChange();
    else this.runWaiting();
  }

  /**
   * Runs `work` now, for data whose cost the sender chooses. `work` must handle one message, and further messages
   * while `hasTime` returns true. If `hasTime` has returned false, the stream is paused at least briefly.
   * An overdrawn budget allows no further message, so that a sender gains little from having many streams.
   *
   * @returns the result of `work`, or undefined if the slice is used up and `work` has not run
   */
  runSlice<Value>(work: (hasTime: () => boolean) => Value): Value | undefined {
    const startMs = performance.now();
    const leftMs = this.slice.leftMs(startMs);
    if (leftMs <= 0) return void this.pauseFor(0);
    const endMs = startMs + (this.budget.delayMs() > 0 ? 0 : leftMs);
    let isExpired = false;
    const value = this.measure(() => work(() => !(isExpired = performance.now() >= endMs)), startMs);
    const delayMs = this.budget.delayMs();
    if (delayMs > 0 || isExpired) this.pauseFor(delayMs);
    return value;
  }

  /** Drops the waiting work. */
  discard(): void {
    this.waiting.length = 0;
  }

  private runWaiting(): void {
    while (this.waiting.length > 0 && this.slice.leftMs(performance.now()) > 0 && this.budget.delayMs() === 0)
      this.measure(this.waiting.shift() as () => void, performance.now());
    const delayMs = this.budget.delayMs();
    if (delayMs > 0 || this.waiting.length > 0) this.pauseFor(delayMs);
  }

  private measure<Value>(work: () => Value, startMs: number): Value {
    const value = this.budget.measure(work, 0);
    this.slice.use(startMs, performance.now());
    return value;
  }

  private pauseFor(delayMs: number): void {
    this.timer ??= setTimeout(
      () => {
        this.timer = undefined;
        if (this.waiting.length > 0) this.runWaiting();
        this.onChange();
      },
      Math.ceil(Math.max(delayMs, this.slice.restMs(performance.now()))),
    ).unref();
    this.onChange();
  }
}
