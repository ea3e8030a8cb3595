// A value that follows at once in one direction, and in the other only when it has been calm for a while: a scale that
// followed every burst would make everything jump. Pure.
const SETTLE_MS = 10_000;

export class Hysteresis<T> {
  #shown: T | undefined;
  #sinceMs = 0;

  /** `isUrgent`: whether the next one must be shown at once. */
  constructor(
    private readonly isUrgent: (next: T, shown: T) => boolean,
    private readonly isSame: (next: T, shown: T) => boolean,
  ) {}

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
