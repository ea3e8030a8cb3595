// Tests the formatting of sizes, rates and durations in the scheduler's messages.
import { formatBytes, formatMs, formatRate } from '../../../../scheduler/state/format';

test.each([
  [0, '0 B'],
  [1023, '1023 B'],
  [1024, '1.0 KiB'],
  [10 * 1024, '10 KiB'],
  [1.5 * 2 ** 30, '1.5 GiB'],
  [2 ** 40, '1.0 TiB'],
  [2 ** 60, '1048576 TiB'],
])('formats %d bytes as %s', (bytes, text) => {
  expect(formatBytes(bytes)).toBe(text);
  expect(formatRate(bytes)).toBe(`${text}/s`);
});

test.each([
  [0, '0.0 ms'],
  [9.94, '9.9 ms'],
  [41.4, '41 ms'],
  [1000, '1.0 s'],
  [99_900, '100 s'],
])('formats %d ms as %s', (ms, text) => {
  expect(formatMs(ms)).toBe(text);
});
