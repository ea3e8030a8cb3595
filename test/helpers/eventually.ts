// Waiting for what comes about by itself.

/** Asks again until the answer satisfies; fails with the last answer after `limitMs`. */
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
