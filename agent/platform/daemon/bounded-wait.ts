// Timed waits for a shared promise, which a hung helper may keep pending forever. Promise.race would leak
// memory here, because a pending promise retains the reactions of every race.

const waitersByPromise = new WeakMap<Promise<unknown>, Set<() => void>>();

/**
 * Resolves with true if `promise` settles within the timeout. An expired wait retains no memory. Pass the
 * shared promise directly, because a derived promise (`promise.then(...)`) would be retained.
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

/** The longest delay of a timer, about 25 days. Node.js fires a longer timer after 1 ms. */
export const MAX_TIMER_MS = 2 ** 31 - 1;
