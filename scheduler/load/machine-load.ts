// Estimates a machine's load for the rootless agent, using only the statistics that every system offers to
// unprivileged users. A task is a JavaScript program that krg runs and can migrate without root. The
// functions are pure.

/** Measurements of a machine over one second. */
export interface MachineSample {
  readonly cpus: number;
  /** Average number of busy CPUs. */
  readonly usedCpus: number;
  /** Number of runnable threads at one instant, or undefined if the system does not report it. */
  readonly runnableNow: number | undefined;
  /** CPU use of each of this agent's tasks, where 1 is a whole CPU. */
  readonly tasks: readonly number[];
}

/**
 * Counts the runnable threads of a task on an agent that shares its machine. Other programs may take most of
 * the CPU time there, so a task that used any CPU wants a whole CPU. So does a task without a measurement,
 * whose `cpuMs` is still 0.
 */
export function runnableOfSharedTask({
  cpus,
  cpuMs,
}: {
  readonly cpus: number;
  readonly cpuMs: number;
}): number {
  return cpus > 0 || cpuMs === 0 ? Math.max(1, cpus) : 0;
}

const SATURATION_SHARE = 0.9; // below this utilization, waiting for a CPU is ignored
const BUSY_CPUS = 0.05;

/**
 * Estimates the average number of runnable threads. Below saturation, the number equals the CPU use. At
 * saturation, waiting threads count too. The estimate then uses the instantaneous count, or assumes that each
 * active task wants a whole CPU, whichever gives more.
 */
export function estimateMachineRunnable({ cpus, usedCpus, runnableNow = 0, tasks }: MachineSample): number {
  if (usedCpus < SATURATION_SHARE * cpus) return usedCpus;
  const otherCpus = Math.max(0, usedCpus - tasks.reduce((sum, used) => sum + used, 0));
  return Math.max(usedCpus, runnableNow, otherCpus + tasks.filter((used) => used >= BUSY_CPUS).length);
}
