// Tests how the agent reads the factor with which tests shorten its failure timeouts.
import { readTimeoutScale } from '../../../../../agent/platform/daemon/timeout-scale';

test('leaves the timeouts unchanged unless a factor is set', () => {
  expect(readTimeoutScale({})).toBe(1);
  expect(readTimeoutScale({ KRG_TIMEOUT_SCALE: '0.4' })).toBe(0.4);
});

test.each(['', '0', '-1', '2', 'fast'])('refuses the factor "%s"', (text) => {
  expect(() => readTimeoutScale({ KRG_TIMEOUT_SCALE: text })).toThrow(`KRG_TIMEOUT_SCALE is "${text}"`);
});
