// A round-robin queue for the agent's RPC handlers. Each work item runs in its own turn of the event loop,
// and callers take turns. A caller that sends many requests therefore cannot starve other callers, timers or
// I/O.

const queues = new Map<string, (() => void)[]>();

/** Runs `work` on the caller's next turn. `work` must not throw. */
export function enqueueFairly(caller: string, work: () => void): void {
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
