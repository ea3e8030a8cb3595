// Charges the handling of a stream's data to a budget of CPU time, and pauses the stream while the budget is
// overdrawn. The sender is slowed down by backpressure, and loses nothing.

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
    if (delayMs === 0 || this.isPaused) return;
    this.timer = setTimeout(() => {
      this.timer = undefined;
      this.onChange();
    }, Math.ceil(delayMs)).unref();
    this.onChange();
  }
}
