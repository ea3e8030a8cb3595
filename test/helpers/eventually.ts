// A polling helper for tests that wait for an asynchronous condition.

/**
 * Calls `poll` every 50 ms until the value satisfies `predicate`, and returns that value. After `timeoutMs`,
 * rejects with an error that shows the last value.
 */
export async function eventually<T>(
  poll: () => Promise<T>,
  predicate: (value: T) => boolean,
  timeoutMs = 20_000,
): Promise<T> {
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    const value = await poll();
    if (predicate(value)) return value;
    if (performance.now() > deadlineMs)
      throw new Error(`not within ${timeoutMs} ms; the last answer was ${JSON.stringify(value)}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}
