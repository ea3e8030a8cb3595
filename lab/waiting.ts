// A polling helper with which krglab waits for events that have no notification, such as the exit of an
// unrelated process, a cgroup becoming empty, or a file appearing.
import { setTimeout as sleep } from 'node:timers/promises';

/**
 * Short compared with the awaited events (a node starts in 100 ms), and long compared with the cost of a
 * check.
 */
const POLL_MS = 20;

export interface Deadline {
  readonly timeoutMs: number;
  /** Aborts the wait, which then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Polls `check` until the result is neither undefined nor false, and returns that result. Returns undefined
 * on timeout.
 */
export async function waitFor<T>(
  check: () => T | undefined | false,
  deadline: Deadline,
): Promise<T | undefined> {
  const end = performance.now() + deadline.timeoutMs;
  for (;;) {
    deadline.signal?.throwIfAborted();
    const found = check();
    if (found !== undefined && found !== false) return found;
    if (performance.now() >= end) return undefined;
    await sleep(POLL_MS);
  }
}
