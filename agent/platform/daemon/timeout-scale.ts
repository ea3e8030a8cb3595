// The scale factor with which a test shortens the agent's fixed failure timeouts, so that the test need not wait for
// them in real time. The timeouts that krg.toml sets are not scaled.

/**
 * Returns the factor in KRG_TIMEOUT_SCALE, or 1 if the variable is unset. All nodes need the same factor.
 *
 * @throws {RangeError} if the value is not a number above 0 and at most 1
 */
export function readTimeoutScale(environment: NodeJS.ProcessEnv): number {
  const text = environment['KRG_TIMEOUT_SCALE'] ?? '1';
  const scale = Number(text);
  if (scale > 0 && scale <= 1) return scale;
  throw new RangeError(
    `KRG_TIMEOUT_SCALE is "${text}", but must be a number above 0 and at most 1. Only tests need the variable.`,
  );
}

const SCALE = readTimeoutScale(process.env);

/** Returns a failure timeout, in whole milliseconds, multiplied by the agent's scale factor. */
export function scaledMs(timeoutMs: number): number {
  return Math.ceil(timeoutMs * SCALE);
}
