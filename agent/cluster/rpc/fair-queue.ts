// A round-robin queue for the agent's RPC handlers. Each work item runs in its own turn of the event loop,
// and callers take turns. A caller that sends many requests therefore cannot starve other callers, timers or
// I/O.
import { AsyncResource } from 'node:async_hooks';

const queues = new Map<string, Set<() => void>>();
let isScheduled = false;

/**
 * Runs `callersWork` on the caller's next turn. The work must not throw.
 *
 * @returns a function that removes the work from the queue, unless the work has started
 */
export function enqueueFairly(caller: string, callersWork: () => void): () => void {
  // The work belongs to the code that queues the work, not to the previous item; see async-charges.ts.
  const context = new AsyncResource('FairQueue');
  const work = (): void => context.runInAsyncScope(callersWork);
  const queue = queues.get(caller) ?? new Set();
  queues.set(caller, queue.add(work));
  scheduleNext();
  return () => {
    if (queue.delete(work) && queue.size === 0) queues.delete(caller);
  };
}

function scheduleNext(): void {
  if (isScheduled || queues.size === 0) return;
  isScheduled = true;
  setImmediate(runNext);
}

function runNext(): void {
  isScheduled = false;
  const [first] = queues;
  if (first === undefined) return;
  const [caller, queue] = first;
  const [work] = queue;
  if (work !== undefined) queue.delete(work);
  queues.delete(caller);
  if (queue.size > 0) queues.set(caller, queue);
  scheduleNext();
  work?.();
}
