// A round-robin queue for the agent's RPC handlers. Each work item runs in its own turn of the event loop,
// and callers take turns. A caller that sends many requests therefore cannot starve other callers, timers or
// I/O.
//
// A request needs several turns, so other callers would still wait for several of one caller's slow items. A local
// user other than root therefore pauses after a slow item, for as long as the item took.
import { AsyncResource } from 'node:async_hooks';

const PAUSING_CALLER = /^user [1-9]/;
const MIN_PAUSE_MS = 20;
const MAX_PAUSE_MS = 2000;

const queues = new Map<string, Set<() => void>>();
const pausedCallers = new Set<string>();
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

function nextCaller(): string | undefined {
  for (const caller of queues.keys()) if (!pausedCallers.has(caller)) return caller;
  return undefined;
}

function scheduleNext(): void {
  if (isScheduled || nextCaller() === undefined) return;
  isScheduled = true;
  let [caller, startMs]: [string | undefined, number] = [undefined, 0];
  setImmediate(() => {
    [caller, startMs] = [nextCaller(), performance.now()];
    runNextOf(caller ?? '');
  });
  // Runs directly after the item and after the promises that the item has resolved.
  setImmediate(() => pauseIfSlow(caller ?? '', performance.now() - startMs));
}

function runNextOf(caller: string): void {
  isScheduled = false;
  const queue = queues.get(caller);
  if (queue === undefined) return;
  const [work] = queue;
  if (work !== undefined) queue.delete(work);
  queues.delete(caller);
  if (queue.size > 0) queues.set(caller, queue);
  scheduleNext();
  work?.();
}

function pauseIfSlow(caller: string, elapsedMs: number): void {
  if (elapsedMs < MIN_PAUSE_MS || !PAUSING_CALLER.test(caller)) return;
  pausedCallers.add(caller);
  const resume = (): void => {
    pausedCallers.delete(caller);
    scheduleNext();
  };
  setTimeout(resume, Math.min(elapsedMs, MAX_PAUSE_MS));
}
