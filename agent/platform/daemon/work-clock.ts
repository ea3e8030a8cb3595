// The clock with which the agent charges a peer or a user for work (../../cluster/rpc/peer-budget.ts). The clock
// counts the agent's CPU time, the CPU time of a helper for which the agent waits synchronously, and synchronous
// waits for a disk. Elapsed time in general would also count other programs on a busy node.

let blockedUs = 0;

/** Returns the clock's value in milliseconds. Only differences have a meaning. */
export function readWorkClockMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system + blockedUs) / 1000;
}

/** Advances the clock by the CPU time, in microseconds, that a helper has used while this thread was blocked. */
export function addHelperWork(cpuUs: number): void {
  blockedUs += cpuUs;
}

/** Runs `wait`, which blocks this thread without using a CPU, and advances the clock by the elapsed time. */
export function countAsWork(wait: () => void): void {
  const startMs = performance.now();
  try {
    wait();
  } finally {
    blockedUs += (performance.now() - startMs) * 1000;
  }
}
