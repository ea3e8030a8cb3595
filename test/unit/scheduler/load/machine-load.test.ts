// Tests how an agent without root privileges estimates a machine's load from CPU utilization and the run
// queue length. `tasks` holds the CPU use of each JavaScript program that the agent runs.
import { estimateMachineRunnable } from '../../../../scheduler/load/machine-load';

const sample = { cpus: 4, usedCpus: 1.5, runnableNow: 7, tasks: [1] };

test('uses the CPU utilization and ignores the run queue while CPUs are free', () => {
  expect(estimateMachineRunnable(sample)).toBe(1.5);
});

test('includes waiting threads when all CPUs are busy', () => {
  expect(estimateMachineRunnable({ ...sample, usedCpus: 4 })).toBe(7);
  // The run queue emptied just before it was read.
  expect(estimateMachineRunnable({ ...sample, usedCpus: 4, runnableNow: 0 })).toBe(4);
});

test('counts each active task as one thread when the run queue length is unavailable', () => {
  expect(
    estimateMachineRunnable({ cpus: 2, usedCpus: 2, runnableNow: undefined, tasks: [0.4, 0.4, 0.4, 0] }),
  ).toBeCloseTo(3.8); // 3 active tasks + 0.8 CPUs used by other programs
});
