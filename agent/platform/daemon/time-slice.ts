// Cooperative time slicing, so that long computations do not block the agent's only thread.

const SLICE_MS = 5;

/**
 * Lets a long computation yield to the event loop every few milliseconds. Call `await slice.yieldIfExpired()`
 * wherever the computation can be interrupted.
 */
export class TimeSlice {
  private startedMs = performance.now();

  async yieldIfExpired(): Promise<void> {
    if (performance.now() - this.startedMs < SLICE_MS) return;
    await new Promise((resolve) => setImmediate(resolve));
    this.startedMs = performance.now();
  }
}
