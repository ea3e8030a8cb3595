// Tests parsing the step timings that `migrate --trace` prints, and drawing the timings as a bar chart.
import { stepBars } from '../../../../bench/report/step-bars';
import { medianOf, readTrace } from '../../../../bench/report/trace';
import { stepTable } from '../../../../cli/format/step-table';

const steps = [
  { name: 'freeze', node: 1, ms: 2, overlapMs: 0 },
  { name: 'recheck', node: 2, ms: 1, overlapMs: 0 },
  { name: 'resume', node: 2, ms: 5, overlapMs: 0 },
  { name: 'discard', node: 1, ms: 7, overlapMs: 5 },
];
const printed = `${stepTable(steps, 20, (id) => `n${id}`).join('\n')}\npostcopy: 1.0 GiB would be frozen for 2 s\n65600 runs on n2, frozen for 10.0 ms of 20.0 ms\n`;

test('parses every step of the trace that migrate prints', () => {
  const trace = readTrace(printed);
  expect(trace.totalMs).toBe(20);
  expect(trace.mode).toBe('postcopy');
  expect(trace.steps).toEqual([
    { name: 'freeze', node: 'n1', ms: 2, percent: 10 },
    { name: 'recheck', node: 'n2', ms: 1, percent: 5 },
    { name: 'resume', node: 'n2', ms: 5, percent: 25 },
    { name: 'discard', node: 'n1', ms: 7, percent: 10 },
    { name: 'between', node: '-', ms: 10, percent: 50 },
  ]);
});

test('finds no steps in text without a table', () => {
  expect(readTrace('nothing here')).toEqual({ text: 'nothing here', steps: [], totalMs: NaN, mode: '' });
});

test('draws each step with a width proportional to its share of the migration', () => {
  const svg = stepBars('one < two', [{ label: '16 MiB', trace: readTrace(printed) }]);
  const widths = [...svg.matchAll(/<rect x="[\d.]+" y="44" width="([\d.]+)"/g)].map(([, width]) =>
    Number(width),
  );
  expect(widths).toEqual([73, 36.5, 182.5, 73, 365]);
  expect(svg).toContain('one &lt; two');
  expect(svg).toContain('20 ms');
});

test.each([
  [[3, 1, 2], 2],
  [[4, 1, 3, 2], 2],
  [[], undefined],
])('picks from %j the median element %s', (values, middle) => {
  expect(medianOf(values, (item) => item)).toBe(middle);
});
