// Tests the benchmark's summary table: the performance targets, whether each target is met, and the report
// page around the table.
import { spreadOf } from '../../../../bench/report/format';
import { report, withSection, type Section } from '../../../../bench/report/results';
import {
  formatFailure,
  hasFailed,
  ratios,
  rowTable,
  summary,
  verdict,
  type Row,
  type Target,
} from '../../../../bench/report/rows';

const sevenSamples = (value: number): Row['value'] => spreadOf(Array.from({ length: 7 }, () => value));
const row = (value: number, target: Target): Row => ({
  what: 'it',
  unit: 'ms',
  value: sevenSamples(value),
  target,
});

test.each<[number, Target, string]>([
  [80, { kind: 'at most', value: 80 }, 'yes'],
  [80.1, { kind: 'at most', value: 80 }, 'no'],
  [2, { kind: 'below', value: 2 }, 'no'],
  [1.99, { kind: 'below', value: 2 }, 'yes'],
  [0.7, { kind: 'at least', value: 0.7 }, 'yes'],
  [0.69, { kind: 'at least', value: 0.7 }, 'no'],
  [0.995, { kind: 'within', value: 1, off: 0.01 }, 'yes'],
  [1.02, { kind: 'within', value: 1, off: 0.01 }, 'no'],
  [NaN, { kind: 'at most', value: 80 }, 'not measured'],
])('rates %d against the target %j as "%s"', (value, target, expectedVerdict) => {
  expect(verdict(row(value, target))).toBe(expectedVerdict);
});

test('adds a small sample count to the verdict, and gives no verdict without a target', () => {
  expect(verdict({ ...row(1, { kind: 'at most', value: 2 }), value: spreadOf([1, 1, 1]) })).toBe('yes (n=3)');
  expect(verdict({ what: 'it', unit: 'ms', value: sevenSamples(1) })).toBe('-');
});

test('shows the reason for a missing measurement, and still lists the baselines', () => {
  const text = rowTable([
    {
      what: 'gap',
      unit: 'ms',
      why: 'no memory',
      target: { kind: 'at most', value: 50 },
      peers: [
        { name: 'podman', why: 'not installed' },
        { name: 'plain', value: sevenSamples(3) },
      ],
    },
  ]);
  expect(text).toMatch(
    /\| gap +\| at most 50 ms \| not measured \| no memory +\| podman not installed; plain 3\.00 \(3\.00-3\.00\) n=7 ms \|/,
  );
});

test('counts only targets and failures in the summary, and names the missed targets', () => {
  const rows: Row[] = [
    { ...row(1, { kind: 'at most', value: 2 }), what: 'good' },
    { ...row(3, { kind: 'at most', value: 2 }), what: 'slow' },
    { ...row(3, { kind: 'at most', value: 2 }), what: 'slow once', value: spreadOf([3]) },
    { what: 'unknown', unit: 'ms', target: { kind: 'at most', value: 2 } },
    { what: 'aimless', unit: 'ms', value: sevenSamples(1) },
    { what: 'broken', unit: '', why: 'failed' },
  ];
  expect(summary(rows)).toBe(
    '1 of 5 targets reached. Missed: slow; slow once. Not measured: unknown; broken.',
  );
});

test('reduces a failure to its last line, and distinguishes a failure from a skipped measurement', () => {
  const why = formatFailure(new Error('Command failed: krglab exec\nmigrate: 65600 cannot move\n'));
  expect(why).toBe('failed: migrate: 65600 cannot move');
  expect([
    hasFailed({ what: 'it', unit: '', why }),
    hasFailed({ what: 'it', unit: '', why: 'left out' }),
    hasFailed({ what: 'it', unit: '' }),
  ]).toEqual([true, false, false]);
});

test('computes a ratio for each round that both series have', () => {
  expect(ratios([10, 30, 50], [5, 10])).toEqual([2, 3]);
});

const section = (name: string, body: string): Section => ({
  name,
  body,
  rows: [{ ...row(1, { kind: 'at most', value: 2 }), what: `row of ${name}` }],
});

test('inserts a section in order, replaces that section later, and keeps the other sections', () => {
  const both = withSection(
    withSection([], section('relay', 'stays'), ['gap', 'relay']),
    section('gap', 'old'),
    ['gap', 'relay'],
  );
  const all = withSection(both, section('gap', 'new'), ['gap', 'relay']);
  expect(all.map(({ name, body }) => [name, body])).toEqual([
    ['gap', 'new'],
    ['relay', 'stays'],
  ]);
  expect(withSection(all, section('other', 'last'), ['gap', 'relay']).at(-1)?.name).toBe('other');
});

test('renders one table of all rows and one section per benchmark', () => {
  const text = report([section('gap', 'how\n'), section('relay', 'fast')]);
  expect(text).toMatch(
    /^# Latest benchmark results\n\n[^#|]*2 of 2 targets reached\.\n\n\| metric [^#]*row of gap[^#]*row of relay[^#]*## gap\n\nhow\n\n## relay\n\nfast\n$/,
  );
});

test('explains each missed target, or notes that the cause has not been investigated', () => {
  const missed = (what: string): Row => ({ ...row(3, { kind: 'at most', value: 2 }), what });
  const text = report([
    { name: 'small', body: 'how', rows: [missed('downtime of a small program'), missed('new')] },
  ]);
  expect(text).toMatch(/^- \*\*downtime of a small program\.\*\* .*CRIU.* Next: /m);
  expect(text).toMatch(/^- \*\*new\.\*\* Not investigated\.$/m);
});
