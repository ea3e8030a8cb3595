// Keeps the agent's background work out of the downtime of migrations. The main thread serves both, so a load
// sample, a gossip round or a garbage collection during a freeze prolongs the freeze by the same time.
import { collectGarbage } from './garbage-collector';

/** Longer than the downtime of a small process. Background work matters little in a longer downtime. */
export const MAX_POSTPONEMENT_MS = 250;
/** Lets the resumed tree get a CPU, and the home node reconnect the tree's streams. */
export const GRACE_MS = 30;

interface Downtime {
  readonly ended: Promise<void>;
  readonly end: () => void;
}

const downtimes = new Map<number, Downtime>();

/**
 * Announces that the tree with the root `pid` is about to be frozen, and will then wait for this agent. Empties
 * the young generation of the heap, unless another downtime is in progress. The announcement expires after
 * `MAX_POSTPONEMENT_MS`.
 */
export function expectDowntime(pid: number): void {
  if (downtimes.has(pid)) return;
  if (!hasDowntime()) collectGarbage('minor');
  const timer = setTimeout(() => endDowntime(pid), MAX_POSTPONEMENT_MS).unref();
  const { promise, resolve: end } = Promise.withResolvers<void>();
  const ended = promise.then(() => clearTimeout(timer));
  downtimes.set(pid, { ended, end });
}

/** Ends the announcement for `pid`, if there is one. */
export function endDowntime(pid: number): void {
  downtimes.get(pid)?.end();
  downtimes.delete(pid);
}

/** Whether any announcement is in force. */
export function hasDowntime(): boolean {
  return downtimes.size > 0;
}

/**
 * Resolves when the downtimes that have been announced so far are over, within `MAX_POSTPONEMENT_MS` plus
 * `GRACE_MS`. Later announcements do not count, so that continuous migrations cannot starve the caller.
 */
export async function afterDowntimes(): Promise<void> {
  await Promise.all([...downtimes.values()].map(({ ended }) => ended));
  await new Promise((resolve) => setTimeout(resolve, GRACE_MS));
}
