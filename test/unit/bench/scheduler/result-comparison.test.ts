// Which results of other code are the same as those of this one.
import { fingerprint } from '../../../../bench/scheduler/recheck';

const result = { figures: { mean: 1.02, wall: 60 }, samples: { ages: [0.1, Infinity] } };

test('how long the machine took is no difference, nor is the order of the figures or what storing rounds off', () => {
  expect(fingerprint({ ...result, figures: { wall: 90, mean: 1.0200000001 } })).toBe(fingerprint(result));
});

test.each([
  ['a figure', { ...result, figures: { mean: 1.03 } }],
  ['a sample', { ...result, samples: { ages: [0.1, 3] } }],
  ['a run that fails now', { figures: {}, failed: 'two copies run' }],
])('%s is', (_, other) => {
  expect(fingerprint(other)).not.toBe(fingerprint(result));
});
