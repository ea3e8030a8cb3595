// Charges the handling of a stream's data to a budget of CPU time, and pauses the stream while the budget is
// overdrawn. The sender is slowed down by backpressure, and loses nothing.

const SLICE_MS = 20;

/** The part of a budget (agent/cluster/rpc/peer-budget.ts) that a throttle needs. */
export interface TimeBudget {
  measure<Value>(work: () => Value, overheadMs: number): Value;
  delayMs(): number;
}

export class Throttle {
  private timer: NodeJS.Timeout | undefined;

  /** @param onChange called when `isPaused` has changed */
  constructor(
    private readonly budget: TimeBudget,
    private readonly onChange: () => void,
  ) {}

  get isPaused(): boolean {
    return this.timer !== undefined;
  }

  /** Runs `work`, which handles data from the stream. */
  run(work: () => void): void {
    this.budget.measure(work, 0);
    const delayMs = this.budget.delayMs();
    if (delayMs > 0) this.pauseFor(delayMs);
  }

  /**
   * Like `run`, for data whose cost the sender chooses. `work` must handle one message, and further messages
   * while `hasTime` returns true. If `hasTime` has returned false, the stream is paused at least briefly.
   * An overdrawn budget allows no further message, so that a sender gains little from having many streams.
   */
  runSlice<Value>(work: (hasTime: () => boolean) => Value): Value {
    const endMs = performance.now() + (this.budget.delayMs() > 0 ? 0 : SLICE_MS);
    let isExpired = false;
    const value = this.budget.measure(() => work(() => !(isExpired = performance.now() >= endMs)), 0);
    const delayMs = this.budget.delayMs();
    if (delayMs > 0 || isExpired) this.pauseFor(delayMs);
    return value;
  }

  private pauseFor(delayMs: number): void {
    if (this.isPaused) return;
    this.timer = setTimeout(() => {
      this.timer = undefined;
      this.onChange();
    }, Math.ceil(delayMs)).unref();
    this.onChange();
  }
}
