// Limits the time that one turn of the event loop spends on refreshes of the process table. Hundreds of requests can
// resume in the same turn, for example after a shared query, and each refresh takes 100 ms among thousands of
// processes. Beyond the limit, the callers share the turn's latest refresh.

// Both limits must be exceeded. The count keeps the refreshes exact on a large node without such a burst.
const MAX_MS_PER_TURN = 200;
const MAX_REFRESHES_PER_TURN = 4;

export class RefreshLimit {
  private spentMs = 0;
  private count = 0;

  /** `now` returns monotonic milliseconds. */
  constructor(private readonly now: () => number) {}

  /** Runs `refresh`, unless the current turn has reached the limit. */
  run(refresh: () => void): void {
    if (this.isReached) return;
    if (this.count++ === 0) setImmediate(() => this.reset());
    const startMs = this.now();
    refresh();
    this.spentMs += this.now() - startMs;
  }

  /** Runs a `refresh` that must not be skipped: immediately, or else in the first turn that is below the limit. */
  async runEventually(refresh: () => void): Promise<void> {
    while (this.isReached) await new Promise((resolve) => setImmediate(resolve));
    this.run(refresh);
  }

  private get isReached(): boolean {
    return this.count >= MAX_REFRESHES_PER_TURN && this.spentMs >= MAX_MS_PER_TURN;
  }

  /** Lets the next refresh run. */
  reset(): void {
    this.spentMs = 0;
    this.count = 0;
  }
}
