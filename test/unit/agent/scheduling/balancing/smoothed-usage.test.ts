// What a process wants and gets, as whoever watches is told.
import { SmoothedUsage } from '../../../../../agent/scheduling/balancing/smoothed-usage';
import type { Usage } from '../../../../../scheduler/load/samples';

const PID = 77;

/** What is told of a process after each of these seconds; undefined: it does next to nothing. */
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

test('one of four loops on a CPU wants a whole one within seconds, and gets a quarter', () => {
  const [first, second, ...later] = smoothSamples([
    usageSample(0.4, 0.1),
    ...repeat(usageSample(1, 0.25), 5),
  ]);
  expect(first?.runnable).toBeCloseTo(0.4);
  expect(second?.runnable).toBeGreaterThan(0.85);
  expect(later.at(-1)?.runnable).toBeGreaterThan(0.95);
  expect(later.at(-1)?.cpus).toBeCloseTo(0.25, 1);
});

test.each([1000, 250])('a short burst is nothing to speak of, with a sample every %i ms', (periodMs) => {
  const burst = usageSample(60 / periodMs);
  expect(smoothSamples([burst, ...repeat(usageSample(0), 3)], periodMs)).toEqual([
    undefined,
    undefined,
    undefined,
    undefined,
  ]);
});

test('who computes a little now and then neither comes nor goes all the time', () => {
  const samples = smoothSamples(
    Array.from({ length: 60 }, (_, second) => usageSample(second % 2 === 0 ? 0.1 : 0.02)),
  );
  const changes = samples.filter(
    (current, index) => index > 0 && (current === undefined) !== (samples[index - 1] === undefined),
  );
  expect(changes.length).toBeLessThanOrEqual(1);
});

test('who has stopped is forgotten within seconds, and who has ended at once', () => {
  const samples = smoothSamples([...repeat(usageSample(1), 10), ...repeat(usageSample(0), 15)]);
  expect(samples[11]).toBeDefined();
  expect(samples.at(-1)).toBeUndefined();
  const smoother = new SmoothedUsage();
  smoother.record(new Map([[PID, usageSample(1)]]), 1000);
  expect(smoother.busy()).toHaveLength(1);
  smoother.record(new Map(), 2000);
  expect(smoother.busy()).toEqual([]);
});
