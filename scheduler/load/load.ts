// The scheduler's load arithmetic: the smoothing filters from MOSIX, and the slowdown that a load causes for
// a process. A node's load is its average number of runnable threads.
import type { Capacity, ProcessSample } from './samples';

/**
 * Filters the load by which the `mosix` policy decides to shed processes. The result rises slowly (5/8 old +
 * 3/8 new, as in MOSIX) and falls immediately, so only a lasting overload causes a migration.
 */
export function meanLoad(old: number, sampled: number): number {
  return sampled > old ? (5 * old + 3 * sampled) / 8 : sampled;
}

/**
 * Filters the load that a node advertises to potential sources. The result rises immediately and falls
 * slowly, so only a lasting drop attracts processes. Each sample closes half of the gap, instead of MOSIX's
 * 1/8, because the kernel's run-time counters are already smooth.
 */
export function upperLoad(old: number, sampled: number): number {
  return sampled >= old ? sampled : (old + sampled) / 2;
}

/**
 * Filters the load by which the `balance` policy sheds processes. A rise counts half in the first sample and
 * fully in the second. A fall counts immediately.
 */
export function sustainedLoad(before: number, sampled: number): number {
  return sampled > before ? (before + sampled) / 2 : sampled;
}

/**
 * Smooths one process's CPU use in both directions (5/8 old + 3/8 new, as in MOSIX). A new process starts
 * from 0.
 */
export function processLoad(old: number, sampled: number): number {
  return (5 * old + 3 * sampled) / 8;
}

/** Returns the smoothed CPU use by PID. Processes that are missing from `samples` are dropped. */
export function processLoads(
  old: ReadonlyMap<number, number>,
  samples: readonly ProcessSample[],
): ReadonlyMap<number, number> {
  return new Map(samples.map(({ pid, load }) => [pid, processLoad(old.get(pid) ?? 0, load)]));
}

/** Returns the number of runnable threads per CPU. */
export function perCpu(runnable: number, { cpus }: Capacity): number {
  return runnable / cpus;
}

/**
 * Returns the stretch: how many times longer a computation takes on this node than on an idle CPU of speed 1.
 * No thread waits while there is at most one thread per CPU. An idle node and a node with one spare CPU
 * therefore have the same stretch at equal speed, and migrating between them gains nothing.
 */
export function stretch(runnable: number, { cpus, speed }: Capacity): number {
  return Math.max(runnable, cpus) / (cpus * speed);
}

/** Returns the fraction of a CPU that each of `runnable` CPU-bound threads receives. */
export function fairShare(runnable: number, { cpus }: Capacity): number {
  return cpus / Math.max(runnable, cpus);
}

/**
 * Estimates a process's demand in runnable threads: its CPU use (`load`) divided by the fair share per
 * thread. The result is at least 1, because a target must have a whole CPU's worth of capacity for the
 * process.
 */
export function demandOf(load: number, runnable: number, capacity: Capacity): number {
  return Math.max(1, load / fairShare(runnable, capacity));
}

/**
 * Returns a process's contribution to the node's sampled load. Without a measured value, the contribution is
 * estimated as CPU use divided by the fair share per thread.
 */
export function runnableShareOf(process: ProcessSample, runnable: number, capacity: Capacity): number {
  return process.runnable ?? process.load / fairShare(runnable, capacity);
}
