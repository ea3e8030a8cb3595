// The load of a machine from what its processors do and what waits.
import { estimateMachineRunnable } from '../../../../scheduler/load/machine-load';

const sample = { cpus: 4, usedCpus: 1.5, runnableNow: 7, tasks: [1] };

test('while processors are free the load is what they do, whatever one look shows', () => {
  expect(estimateMachineRunnable(sample)).toBe(1.5);
});

test('on a full machine those that wait count too', () => {
  expect(estimateMachineRunnable({ ...sample, usedCpus: 4 })).toBe(7);
  // the look was a moment too late
  expect(estimateMachineRunnable({ ...sample, usedCpus: 4, runnableNow: 0 })).toBe(4);
});

test('where the system does not tell, each task that gets something wants a processor', () => {
  expect(
    estimateMachineRunnable({ cpus: 2, usedCpus: 2, runnableNow: undefined, tasks: [0.4, 0.4, 0.4, 0] }),
  ).toBeCloseTo(3.8); // 0.8 of others
});
