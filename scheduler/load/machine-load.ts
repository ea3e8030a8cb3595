// The load of a machine where nobody is root, from what every system tells anybody. Pure.

/** One second of a machine. */
export interface MachineSample {
  readonly cpus: number;
  /** CPUs that computed. */
  readonly usedCpus: number;
  /** Runnable tasks at one moment of it; undefined where the system does not tell. */
  readonly runnableNow: number | undefined;
  /** CPUs that each of our tasks has used. */
  readonly tasks: readonly number[];
}

const SATURATION_SHARE = 0.9; // with less in use nobody waits for a CPU
const BUSY_CPUS = 0.05;

/**
 * Average runnable tasks. While CPUs are free it is what they do; else those that wait count too, whom one
 * look at the machine tells, or at least each task of ours that gets any CPU wants a whole one.
 */
export function estimateMachineRunnable({ cpus, usedCpus, runnableNow = 0, tasks }: MachineSample): number {
  if (usedCpus < SATURATION_SHARE * cpus) return usedCpus;
  const otherCpus = Math.max(0, usedCpus - tasks.reduce((sum, used) => sum + used, 0));
  return Math.max(usedCpus, runnableNow, otherCpus + tasks.filter((used) => used >= BUSY_CPUS).length);
}
