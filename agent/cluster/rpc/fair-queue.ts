// Calls begin one by one, each in a turn of the event loop of its own, and each caller's next one behind those
// of all others: who asks for much at once keeps nobody waiting, nor what has to happen in between.

const queues = new Map<string, (() => void)[]>();

/** Runs `begin`, which must not throw, when it is its caller's turn. */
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
