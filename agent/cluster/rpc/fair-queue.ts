// A round-robin queue for the agent's RPC handlers. Each work item runs in its own turn of the event loop,
// and callers take turns. A caller that sends many requests therefore cannot starve other callers, timers or
// I/O.
import { AsyncResource } from 'node:async_hooks';

const queues = new Map<string, (() => void)[]>();

/** Runs `callersWork` on the caller's next turn. The work must not throw. */
export function enqueueFairly(caller: string, callersWork: () => void): void {
  // The work belongs to the code that queues the work, not to the previous item; see async-charges.ts.
  const context = new AsyncResource('FairQueue');
  const work = (): void => context.runInAsyncScope(callersWork);
  const queue = queues.get(caller);
  if (queue !== undefined) return void queue.push(work);
  queues.set(caller, [work]);
  if (queues.size === 1) setImmediate(runNext);
}

function runNext(): void {
  const [first] = queues;
  if (first === undefined) return;
  const [caller, [work, ...remaining]] = first;
  queues.delete(caller);
  if (remaining.length > 0) queues.set(caller, remaining);
  if (queues.size > 0) setImmediate(runNext);
  work?.();
}
