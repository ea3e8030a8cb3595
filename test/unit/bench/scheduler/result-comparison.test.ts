// Tests the fingerprint that tells whether two versions of the code produce the same scheduler simulation
// results.
import { fingerprint } from '../../../../bench/scheduler/recheck';

const result = { figures: { mean: 1.02, wall: 60 }, samples: { ages: [0.1, Infinity] } };

test('ignores wall-clock time, the order of the metrics, and rounding errors', () => {
  expect(fingerprint({ ...result, figures: { wall: 90, mean: 1.0200000001 } })).toBe(fingerprint(result));
});

test.each([
  ['a changed metric', { ...result, figures: { mean: 1.03 } }],
  ['a changed sample', { ...result, samples: { ages: [0.1, 3] } }],
  ['a run that now fails', { figures: {}, failed: 'two copies run' }],
])('detects %s', (_, other) => {
  expect(fingerprint(other)).not.toBe(fingerprint(result));
});
