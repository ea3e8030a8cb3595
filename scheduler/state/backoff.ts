// Exponential pauses after refusals, for processes and for nodes.

/**
 * One key's record: how often in a row it was refused, until when it rests, and by whom it was refused last.
 */
export interface Backoff {
  readonly failures: number;
  readonly untilMs: number;
  readonly refusedBy: number;
}

export type Backoffs = ReadonlyMap<number, Backoff>;

/** The length of the n-th pause in a row, in ms: first, 2 first, 4 first, ..., never above longest. */
export function backoffMs(failures: number, initialMs: number, maxMs: number): number {
  return Math.min(maxMs, initialMs * 2 ** Math.min(failures - 1, 30));
}

/** The pauses after one more refusal of `key` by node `refusedBy`. */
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

/** The pauses after `key` succeeded: its next refusal starts from the shortest pause again. */
export function afterSuccess(backoffs: Backoffs, key: number): Backoffs {
  if (!backoffs.has(key)) return backoffs;
  return new Map([...backoffs].filter(([other]) => other !== key));
}

/** True while `key` rests. */
export function isBackingOff(backoffs: Backoffs, key: number, now: number): boolean {
  return (backoffs.get(key)?.untilMs ?? -Infinity) > now;
}

/** The pauses of those keys that still exist: a record must not outlive its process. */
export function pruneBackoffs(backoffs: Backoffs, exists: (key: number) => boolean): Backoffs {
  return backoffs.size === 0 ? backoffs : new Map([...backoffs].filter(([key]) => exists(key)));
}
