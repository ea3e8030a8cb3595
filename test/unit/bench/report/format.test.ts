// Tests the statistics, number formatting, tables and plots of the benchmark reports.
import { formatNumber, formatSpread, spreadOf, formatTable } from '../../../../bench/report/format';
import { logPlot } from '../../../../bench/report/log-plot';

test.each([
  [[3, 1, 2], { median: 2, min: 1, max: 3, count: 3 }],
  [[4, 1, 2, 30], { median: 3, min: 1, max: 30, count: 4 }],
  [[7], { median: 7, min: 7, max: 7, count: 1 }],
])('computes the median, minimum and maximum of %j', (values, spread) => {
  expect(spreadOf(values)).toEqual(spread);
});

test.each([
  [1234.6, '1235'],
  [104.4, '104'],
  [56.72, '56.7'],
  [1.004, '1.00'],
  [0.0891, '0.0891'],
  [0, '0'],
  [NaN, '-'],
])('formats %d as %s', (value, text) => {
  expect(formatNumber(value)).toBe(text);
});

test('formats a median with its range, and prints a dash without samples', () => {
  expect(formatSpread(spreadOf([10, 20, 30]), true)).toBe('20.0 (10.0-30.0) n=3');
  expect(formatSpread(spreadOf([10]), true)).toBe('10.0 n=1');
  expect(formatSpread(spreadOf([]))).toBe('-');
});

test('aligns the columns of a Markdown table', () => {
  expect(formatTable(['what', 'ms'], [['a', '1234']])).toBe(
    '| what | ms   |\n| ---- | ---- |\n| a    | 1234 |\n',
  );
});

test('spaces powers of ten evenly in a logarithmic plot', () => {
  const points = [
    { x: 10, y: 10, low: 10, high: 10 },
    { x: 100, y: 100, low: 100, high: 100 },
    { x: 1000, y: 1000, low: 1000, high: 1000 },
  ];
  const svg = logPlot({
    title: 'a < b',
    xLabel: 'x',
    yLabel: 'y',
    series: [{ name: 'one', color: 'red', points }],
  });
  const circles = [...svg.matchAll(/<circle cx="([\d.]+)" cy="([\d.]+)"/g)].map(
    ([, x, y]) => [Number(x), Number(y)] as const,
  );
  const [first = [0, 0], middle = [0, 0], last = [0, 0]] = circles;
  expect(middle[0]).toBeCloseTo((first[0] + last[0]) / 2, 0);
  expect(middle[1]).toBeCloseTo((first[1] + last[1]) / 2, 0);
  expect(svg).toContain('a &lt; b');
});
