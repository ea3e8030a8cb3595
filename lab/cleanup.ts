// Cleanup after a failure in a lab or a demo. The cleanup often fails for the same reason as the work did,
// and its error must not replace the first error, which names the cause.

/** Runs `cleanUp` and then throws `error`. A failure of the cleanup is only reported on stderr. */
export async function cleanUpAndThrow(error: unknown, cleanUp: () => Promise<void>): Promise<never> {
  await cleanUp().catch((second: unknown) => {
    const message = second instanceof Error ? second.message : String(second);
    process.stderr.write(`warning: the cleanup is incomplete: ${message}\n`);
  });
  throw error;
}

/**
 * Runs `work` and then `cleanUp`, like `try` and `finally`, except that an error from `work` has priority.
 */
export async function withCleanup<T>(work: () => Promise<T>, cleanUp: () => Promise<void>): Promise<T> {
  const result = await work().catch((error: unknown) => cleanUpAndThrow(error, cleanUp));
  await cleanUp();
  return result;
}
