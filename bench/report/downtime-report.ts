// Turns the measurements of the downtime benchmark into result rows, Markdown text and SVG plots. Does no
// I/O.
import { formatNumber, formatSpread, spreadOf, formatTable, type Spread } from './format';
import type { PauseSummary } from './pauses';
import { logPlot, type Series } from './log-plot';
import type { PodmanDowntime } from '../peers/podman';
import type { Row } from './rows';
import { stepBars } from './step-bars';
import { medianOf, type Trace } from './trace';

const TARGETS_MS: ReadonlyMap<number, number> = new Map([
  [16, 50],
  [256, 60],
  [1024, 80],
  [4096, 150],
]);

/** The measurements for one memory size. */
export interface DowntimeCase {
  readonly sizeMib: number;
  readonly krg: ReadonlyArray<PauseSummary & { readonly trace: Trace }>;
  readonly plain: readonly PauseSummary[];
  readonly podman: PodmanDowntime;
}

export interface DowntimeReport {
  readonly rows: Row[];
  readonly body: string;
  readonly plot: string;
  readonly steps: string;
}

function formatSize(mib: number): string {
  return mib < 1024 ? `${mib} MiB` : `${mib / 1024} GiB`;
}

function longest(pauses: readonly PauseSummary[]): Spread {
  return spreadOf(pauses.map((pause) => pause.longestMs));
}

function targetRow(sizeMib: number): Row {
  const limit = TARGETS_MS.get(sizeMib);
  return {
    what: `downtime, ${formatSize(sizeMib)}`,
    unit: 'ms',
    ...(limit === undefined ? {} : { target: { kind: 'at most', value: limit } }),
  };
}

/** The result rows with only their targets (the highest acceptable downtimes), and no measured values. */
export const downtimeTargetRows: readonly Row[] = [...TARGETS_MS.keys()].map(targetRow);

function row(sizeMib: number, result: DowntimeCase | undefined, why: string): Row {
  const podman =
    result === undefined
      ? []
      : [
          {
            name: 'podman',
            ...('ms' in result.podman ? { value: spreadOf([result.podman.ms]) } : { why: result.podman.why }),
          },
        ];
  return {
    ...targetRow(sizeMib),
    why,
    ...(result === undefined
      ? {}
      : {
          value: longest(result.krg),
          peers: [{ name: 'plain CRIU', value: longest(result.plain) }, ...podman],
        }),
  };
}

function tableCells({ sizeMib, krg, plain }: DowntimeCase): string[] {
  const build = (pauses: readonly PauseSummary[], metric: (pause: PauseSummary) => number): Spread =>
    spreadOf(pauses.map(metric));
  const clock = (pauses: readonly PauseSummary[]): string =>
    formatNumber(build(pauses, (pause) => pause.monotonicMs).median);
  const modes = [...new Set(krg.map(({ trace }) => trace.mode))].filter((mode) => mode !== '').join(', ');
  const directionMedian = (parity: number): string =>
    formatNumber(longest(krg.filter((_migration, round) => round % 2 === parity)).median);
  return [
    formatSize(sizeMib),
    modes,
    formatSpread(longest(krg), true),
    `${directionMedian(0)} / ${directionMedian(1)}`,
    clock(krg),
    formatSpread(build(krg, (pause) => pause.secondLongestMs)),
    formatSpread(longest(plain), true),
    clock(plain),
    formatSpread(build(plain, (pause) => pause.secondLongestMs)),
  ];
}

function series(cases: readonly DowntimeCase[]): Series[] {
  const build = (name: string, color: string, spread: (result: DowntimeCase) => Spread): Series => ({
    name,
    color,
    points: cases
      .map((result) => ({ x: result.sizeMib, spread: spread(result) }))
      .filter((point) => point.spread.count > 0)
      .map(({ x, spread: { median, min, max } }) => ({ x, y: median, low: min, high: max })),
  });
  return [
    build('krg', '#1f77b4', (result) => longest(result.krg)),
    build('plain CRIU, one node', '#d62728', (result) => longest(result.plain)),
    build('podman, one node', '#9467bd', (result) =>
      spreadOf('ms' in result.podman ? [result.podman.ms] : []),
    ),
    build('target', '#2ca02c', (result) =>
      spreadOf([TARGETS_MS.get(result.sizeMib) ?? NaN].filter(Number.isFinite)),
    ),
  ].filter(({ points }) => points.length > 0);
}

/** Builds the report. `skipped` maps each size in MiB that was not measured to the reason. */
export function downtimeReport(
  cases: readonly DowntimeCase[],
  skipped: ReadonlyMap<number, string>,
): DowntimeReport {
  const medianTraces = cases.flatMap((result) => {
    const median = medianOf(result.krg, (pauses) => pauses.longestMs);
    return median === undefined ? [] : [{ label: formatSize(result.sizeMib), trace: median.trace }];
  });
  const versions = cases
    .map(({ podman }) => ('versions' in podman ? podman.versions : ''))
    .find((text) => text !== '');
  const body = [
    'Longest and second longest pause that the program observed, in milliseconds, as median (min-max). The program migrates alternately from n1 to n2 and back, and both directions are counted. Plain CRIU is criu dump followed by criu restore on one node. The monotonic columns measure the same pause with CLOCK_MONOTONIC, from which CRIU removes the time between dump and restore.',
    formatTable(
      [
        'memory',
        'mode',
        'krg: downtime',
        'to n2 / back',
        'monotonic',
        'krg: second longest',
        'plain CRIU: downtime',
        'monotonic',
        'plain CRIU: second longest',
      ],
      cases.map(tableCells),
    ),
    ...(versions === undefined
      ? []
      : [
          `podman: ${versions}; container checkpoint --export, container restore --import into a second store, once, in one node.`,
        ]),
    ...[...skipped].map(([mib, why]) => `${formatSize(mib)}: ${why}.`),
    '![downtime by memory size](gap.svg)',
    'The steps of the migration with the median downtime, with each bar scaled to the duration of its migration (`migrate --trace`):',
    '![steps of a migration](steps.svg)',
    ...medianTraces.map(({ label, trace }) => `${label}:\n\n\`\`\`\n${trace.text}\n\`\`\``),
  ].join('\n\n');
  const measured = new Map(cases.map((result) => [result.sizeMib, result]));
  const sizes = [...new Set([...measured.keys(), ...skipped.keys()])].sort((result, other) => result - other);
  return {
    body,
    rows: sizes.map((mib) => row(mib, measured.get(mib), skipped.get(mib) ?? '')),
    plot: logPlot({
      title: 'Migration downtime by memory size',
      xLabel: 'resident memory (random data), MiB',
      yLabel: 'longest pause, ms',
      series: series(cases),
    }),
    steps: stepBars('Duration of each migration step', medianTraces),
  };
}
