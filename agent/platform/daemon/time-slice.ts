// Long work on the agent's only thread, cut into pieces.

const SLICE_MS = 5;

/** A piece of work that lets others run every few milliseconds: `await turn.pause()` wherever it can be cut. */
export class TimeSlice {
  private startedMs = performance.now();

  async yieldIfExpired(): Promise<void> {
    if (performance.now() - this.startedMs < SLICE_MS) return;
    await new Promise((resolve) => setImmediate(resolve));
    this.startedMs = performance.now();
  }
}
