// A polling helper for tests that wait for an asynchronous condition.

const MIN_INTERVAL_MS = 50;
const MAX_INTERVAL_MS = 400;
/**
 * The interval as a fraction of the time spent waiting so far. A poll usually starts a program or queries every
 * agent, so polling at a fixed rate through a long wait would take CPU time from the concurrent tests.
 */
const BACKOFF = 0.15;

/**
 * Calls `poll` at growing intervals until the value satisfies `predicate`, and returns that value. After
 * `timeoutMs`, rejects with an error that shows the last value.
 */
export async function eventually<T>(
  poll: () => Promise<T>,
  predicate: (value: T) => boolean,
  timeoutMs = 20_000,
): Promise<T> {
  const startMs = performance.now();
  for (;;) {
    const value = await poll();
    if (predicate(value)) return value;
    const waitedMs = performance.now() - startMs;
    if (waitedMs > timeoutMs)
      throw new Error(`not within ${timeoutMs} ms; the last answer was ${JSON.stringify(value)}`);
    const intervalMs = Math.min(MAX_INTERVAL_MS, Math.max(MIN_INTERVAL_MS, BACKOFF * waitedMs));
    await new Promise((resolve) => setTimeout(resolve, intervalMs));
  }
}
