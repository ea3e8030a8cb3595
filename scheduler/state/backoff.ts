// Exponential backoff after refused or failed migrations. The scheduler keeps one map for processes, keyed by
// PID, and one for target nodes, keyed by node ID.

/**
 * The backoff of one process or node: the number of consecutive refusals, the end of the delay, and the node
 * that refused last.
 */
export interface Backoff {
  readonly failures: number;
  readonly untilMs: number;
  readonly refusedBy: number;
}

export type Backoffs = ReadonlyMap<number, Backoff>;

/**
 * Returns the delay after `failures` consecutive failures: `initialMs * 2^(failures - 1)`, capped at `maxMs`.
 */
export function backoffMs(failures: number, initialMs: number, maxMs: number): number {
  return Math.min(maxMs, initialMs * 2 ** Math.min(failures - 1, 30));
}

/** Records another refusal for `key` by the node `refusedBy`, and starts the next delay. */
export function afterRefusal(
  backoffs: Backoffs,
  key: number,
  refusedBy: number,
  now: number,
  limits: { readonly initialBackoffMs: number; readonly maxBackoffMs: number },
): Backoffs {
  const failures = (backoffs.get(key)?.failures ?? 0) + 1;
  const untilMs = now + backoffMs(failures, limits.initialBackoffMs, limits.maxBackoffMs);
  return new Map(backoffs).set(key, { failures, untilMs, refusedBy });
}

/** Clears the backoff of `key`, so that the next refusal starts from the shortest delay again. */
export function afterSuccess(backoffs: Backoffs, key: number): Backoffs {
  if (!backoffs.has(key)) return backoffs;
  return new Map([...backoffs].filter(([other]) => other !== key));
}

export function isBackingOff(backoffs: Backoffs, key: number, now: number): boolean {
  return (backoffs.get(key)?.untilMs ?? -Infinity) > now;
}

/** Removes the entries of processes or nodes that no longer exist. */
export function pruneBackoffs(backoffs: Backoffs, exists: (key: number) => boolean): Backoffs {
  return backoffs.size === 0 ? backoffs : new Map([...backoffs].filter(([key]) => exists(key)));
}
