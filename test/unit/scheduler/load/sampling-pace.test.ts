// Tests when a node samples its load at the short interval.
import { INITIAL_PACE, paceAfter, samplesQuickly } from '../../../../scheduler/load/sampling-pace';

test.each([
  [4, false],
  [5, true],
])('%i new processes on four CPUs in an idle cluster shorten the interval: %s', (unmeasured, expected) => {
  const pace = paceAfter(INITIAL_PACE, { isExpensive: true, unmeasured, cpus: 4 });
  expect(samplesQuickly(pace, true)).toBe(expected);
});

test('slows down only while the samples stay expensive', () => {
  let pace = INITIAL_PACE;
  const isQuick = [true, true, true, true, true, true, false].map((isExpensive) => {
    pace = paceAfter(pace, { isExpensive, unmeasured: 0, cpus: 4 });
    return samplesQuickly(pace, false);
  });
  expect(isQuick).toEqual([true, true, true, true, false, false, true]);
});
