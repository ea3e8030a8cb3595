// Tests the downtime benchmark's report, both for memory sizes that were measured and for sizes that were
// skipped. A target is a performance goal here.
import {
  downtimeTargetRows,
  downtimeReport,
  type DowntimeCase,
} from '../../../../bench/report/downtime-report';
import type { PauseSummary } from '../../../../bench/report/pauses';
import { verdict } from '../../../../bench/report/rows';
import { readTrace } from '../../../../bench/report/trace';

const pauses = (longestMs: number): PauseSummary => ({
  longestMs,
  secondLongestMs: 3,
  monotonicMs: longestMs / 2,
  stallMs: 0,
});
const migration = (longestMs: number, mode = 'copy'): DowntimeCase['krg'][number] => ({
  ...pauses(longestMs),
  trace: readTrace(
    `freeze n1 ${longestMs}.0 50.0%\ngo n2 ${longestMs}.0 50.0%\ntotal - ${2 * longestMs}.0 100.0%\n${mode}: because\n`,
  ),
});

const small: DowntimeCase = {
  sizeMib: 16,
  krg: [30, 60, 40, 70, 45, 80, 35].map((ms) => migration(ms)),
  plain: [pauses(55)],
  podman: { ms: 900, versions: 'podman 9, runc 9' },
};
const large: DowntimeCase = {
  sizeMib: 1024,
  krg: [migration(90, 'postcopy')],
  plain: [pauses(1200)],
  podman: { why: 'no podman here' },
};

test('has a row for each size, including a skipped size', () => {
  const { rows } = downtimeReport([small, large], new Map([[4096, 'skipped: no memory']]));
  expect(rows.map((row) => [row.what, verdict(row), row.why])).toEqual([
    ['downtime, 16 MiB', 'yes', ''],
    ['downtime, 1 GiB', 'no (n=1)', ''],
    ['downtime, 4 GiB', 'not measured', 'skipped: no memory'],
  ]);
  expect(rows[0]?.peers?.map(({ name, value, why }) => [name, value?.median, why])).toEqual([
    ['plain CRIU', 55, undefined],
    ['podman', 900, undefined],
  ]);
  expect(rows[1]?.peers?.at(-1)).toEqual({ name: 'podman', why: 'no podman here' });
});

test('lists the targets as the same rows without measurements', () => {
  expect(downtimeTargetRows.map(({ what, target }) => [what, target?.value])).toEqual([
    ['downtime, 16 MiB', 50],
    ['downtime, 256 MiB', 60],
    ['downtime, 1 GiB', 80],
    ['downtime, 4 GiB', 150],
  ]);
});

test('shows the trace of the median migration, both directions, and the migration mode', () => {
  const { body } = downtimeReport([small, large], new Map());
  expect(body).toMatch(/\| 16 MiB \| copy +\| 45\.0 \(30\.0-80\.0\) n=7 \| 37\.5 \/ 70\.0/);
  expect(body).toMatch(/\| 1 GiB +\| postcopy \|/);
  expect(body).toContain('16 MiB:\n\n```\nfreeze n1 45.0');
  expect(body).toContain('podman 9, runc 9');
});

test('plots one line for each measured tool and one for the targets', () => {
  const { plot, steps } = downtimeReport([small, large], new Map());
  for (const name of ['krg', 'plain CRIU, one node', 'podman, one node', 'target'])
    expect(plot).toContain(`>${name}</text>`);
  expect(steps).toContain('16 MiB');
});

test('says so in the plot when nothing was measured', () => {
  const { rows, plot } = downtimeReport([], new Map([[16, 'left out']]));
  expect(rows).toHaveLength(1);
  expect(plot).toContain('nothing was measured');
});
