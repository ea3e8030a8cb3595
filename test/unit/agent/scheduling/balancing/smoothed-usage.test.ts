// Tests the smoothing of a process's CPU demand (runnable threads) and CPU use for monitoring clients.
import { SmoothedUsage } from '../../../../../agent/scheduling/balancing/smoothed-usage';
import type { Usage } from '../../../../../scheduler/load/samples';

const PID = 77;

/**
 * Returns the smoothed usage of one process after each sample, or undefined while the process counts as idle.
 */
function smoothSamples(samples: readonly Usage[], periodMs = 1000): (Usage | undefined)[] {
  const smoother = new SmoothedUsage();
  smoother.record(new Map(), 0);
  return samples.map((usage, index) => {
    smoother.record(new Map([[PID, usage]]), (index + 1) * periodMs);
    return smoother.get(PID);
  });
}

const usageSample = (runnable: number, cpus = runnable): Usage => ({ runnable, cpus });
const repeat = (usage: Usage, times: number): Usage[] => Array.from({ length: times }, () => usage);

test('converges within seconds to demand 1 and use 0.25 for one of four busy loops on a CPU', () => {
  const [first, second, ...later] = smoothSamples([
    usageSample(0.4, 0.1),
    ...repeat(usageSample(1, 0.25), 5),
  ]);
  expect(first?.runnable).toBeCloseTo(0.4);
  expect(second?.runnable).toBeGreaterThan(0.85);
  expect(later.at(-1)?.runnable).toBeGreaterThan(0.95);
  expect(later.at(-1)?.cpus).toBeCloseTo(0.25, 1);
});

test.each([1000, 250])('ignores a short burst when sampling every %i ms', (periodMs) => {
  const burst = usageSample(60 / periodMs);
  expect(smoothSamples([burst, ...repeat(usageSample(0), 3)], periodMs)).toEqual([
    undefined,
    undefined,
    undefined,
    undefined,
  ]);
});

test('does not flap when a process is intermittently busy', () => {
  const samples = smoothSamples(
    Array.from({ length: 60 }, (_, second) => usageSample(second % 2 === 0 ? 0.1 : 0.02)),
  );
  const changes = samples.filter(
    (current, index) => index > 0 && (current === undefined) !== (samples[index - 1] === undefined),
  );
  expect(changes.length).toBeLessThanOrEqual(1);
});

test('forgets an idle process within seconds, and an exited process immediately', () => {
  const samples = smoothSamples([...repeat(usageSample(1), 10), ...repeat(usageSample(0), 15)]);
  expect(samples[11]).toBeDefined();
  expect(samples.at(-1)).toBeUndefined();
  const smoother = new SmoothedUsage();
  smoother.record(new Map([[PID, usageSample(1)]]), 1000);
  expect(smoother.busy()).toHaveLength(1);
  smoother.record(new Map(), 2000);
  expect(smoother.busy()).toEqual([]);
});
