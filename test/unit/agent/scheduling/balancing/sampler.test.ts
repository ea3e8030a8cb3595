// Tests the start times that the load sampler reports for sleeping threads.
import type { ProcessTable } from '../../../../../agent/platform/linux/process-table';
import { SleepTimes } from '../../../../../agent/platform/linux/sleep-times';
import { Sampler } from '../../../../../agent/scheduling/balancing/sampler';

afterEach(() => jest.useRealTimers());

test('does not count a slow scan of the processes as time that a thread has slept', () => {
  jest.useFakeTimers();
  const sleeper = {
    outerPid: 5,
    kind: 'local',
    schedstat: '0 0 1',
    stat: { pid: 5, threads: 1, state: 'S' },
  };
  const table = { refreshForSample: () => jest.advanceTimersByTime(500), all: () => [sleeper] };
  const sleepTimes = new SleepTimes();
  new Sampler(table as unknown as ProcessTable, sleepTimes).sample(performance.now());
  expect(sleepTimes.observe({ tid: 5, runs: 1, cpuNs: 0, waitNs: 0 }, performance.now() + 100)).toBe(100);
});
