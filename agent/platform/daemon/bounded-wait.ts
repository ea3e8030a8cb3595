// Waits with a timeout for a promise that many callers share, and that an attacker may keep from ever settling.
// Promise.race is unsuitable for this, because the reactions of each race stay on the promise until it settles.

const waitersByPromise = new WeakMap<Promise<unknown>, Set<() => void>>();

/**
 * Resolves with whether `promise` has resolved or rejected within the timeout. A wait that has timed out retains no
 * memory, so pass the shared promise itself, and not one that each caller derives from it.
 */
export function settlesWithin(promise: Promise<unknown>, timeoutMs: number): Promise<boolean> {
  const waiters = waitersByPromise.get(promise) ?? watch(promise);
  return new Promise((resolve) => {
    const wake = (): void => (clearTimeout(timer), resolve(true));
    const timer = setTimeout(() => (waiters.delete(wake), resolve(false)), timeoutMs).unref();
    waiters.add(wake);
  });
}

function watch(promise: Promise<unknown>): Set<() => void> {
  const waiters = new Set<() => void>();
  const wakeAll = (): void => {
    waitersByPromise.delete(promise);
    for (const wake of waiters) wake();
  };
  waitersByPromise.set(promise, waiters);
  promise.then(wakeAll, wakeAll);
  return waiters;
}
