// A round-robin queue for the agent's RPC handlers. Each work item runs in its own turn of the event loop,
// and callers take turns. A caller that sends many requests therefore cannot starve other callers, timers or
// I/O.
import { AsyncResource } from 'node:async_hooks';

const queues = new Map<string, Set<() => void>>();
let isScheduled = false;

/**
 * Runs `callersWork` on the caller's next turn. The work must not throw.
 *
 * @param caller `user UID` for a local user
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

/**
 * Resolves in a turn of local user `uid`. Call after a wait that can end for many of the user's requests at once,
 * because their next steps would otherwise all run before any timer or other caller.
 *
 * @param onceCanceled registers a callback that ends the wait early. Needed unless the request has passed this queue
 *   before, because a user could otherwise fill the queue with abandoned requests.
 */
export function awaitUserTurn(uid: number, onceCanceled?: (callback: () => void) => void): Promise<void> {
  return new Promise((resolve) => {
    const dequeue = enqueueFairly(`user ${uid}`, resolve);
    onceCanceled?.(() => (dequeue(), resolve()));
  });
}

function scheduleNext(): void {
  if (isScheduled || queues.size === 0) return;
  isScheduled = true;
  setImmediate(runNext);
}

function runNext(): void {
  isScheduled = false;
  const [next] = queues;
  if (next === undefined) return;
  const [caller, queue] = next;
  const [work] = queue;
  if (work !== undefined) queue.delete(work);
  queues.delete(caller);
  if (queue.size > 0) queues.set(caller, queue);
  scheduleNext();
  work?.();
}
