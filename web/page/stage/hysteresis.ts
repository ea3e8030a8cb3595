// Hysteresis for the sizes on the stage, krgview's drawing of the cluster (stage.ts). An urgent change
// applies immediately. Any other change applies only after the value has differed from the displayed value
// for SETTLE_MS. Without the delay, every burst of load would rescale the whole stage.
const SETTLE_MS = 10_000;

export class Hysteresis<T> {
  #shown: T | undefined;
  #sinceMs = 0;

  /**
   * @param isUrgent returns whether the new value must be displayed immediately
   * @param isSame returns whether the new value equals the displayed value
   */
  constructor(
    private readonly isUrgent: (next: T, shown: T) => boolean,
    private readonly isSame: (next: T, shown: T) => boolean,
  ) {}

  /** Returns the value to display, given the latest value. `isFresh` skips the delay, as after a resize. */
  next(next: T, nowMs: number, isFresh: boolean): T {
    const shown = this.#shown;
    if (shown === undefined || isFresh || this.isUrgent(next, shown)) return this.#show(next, nowMs);
    if (this.isSame(next, shown)) this.#sinceMs = nowMs;
    return nowMs - this.#sinceMs < SETTLE_MS ? shown : this.#show(next, nowMs);
  }

  #show(next: T, nowMs: number): T {
    this.#shown = next;
    this.#sinceMs = nowMs;
    return next;
  }
}
