// The gap as rows, text and pictures. Pure.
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

/** What was measured of one size. */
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
    what: `gap, ${formatSize(sizeMib)}`,
    unit: 'ms',
    ...(limit === undefined ? {} : { target: { kind: 'at most', value: limit } }),
  };
}

/** The rows without their figures. */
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
    build('plain CRIU, one host', '#d62728', (result) => longest(result.plain)),
    build('podman, one host', '#9467bd', (result) =>
      spreadOf('ms' in result.podman ? [result.podman.ms] : []),
    ),
    build('wanted', '#2ca02c', (result) =>
      spreadOf([TARGETS_MS.get(result.sizeMib) ?? NaN].filter(Number.isFinite)),
    ),
  ].filter(({ points }) => points.length > 0);
}

/** `left`: sizes without a figure, and why. */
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
    'Longest and second longest hole in milliseconds that the program itself saw, median (least-greatest); n1 to n2 and back in turns, both directions count. Plain: criu dump, then criu restore, in one node. By its own clock: the same gap by CLOCK_MONOTONIC, of which CRIU hides what lies between dump and restore.',
    formatTable(
      [
        'memory',
        'way',
        'krg: gap',
        'to n2 / back',
        'by its own clock',
        'krg: second',
        'plain CRIU: gap',
        'by its own clock',
        'plain CRIU: second',
      ],
      cases.map(tableCells),
    ),
    ...(versions === undefined
      ? []
      : [
          `podman: ${versions}; container checkpoint --export, container restore --import into a second store, once, in one node.`,
        ]),
    ...[...skipped].map(([mib, why]) => `${formatSize(mib)}: ${why}.`),
    '![gap over memory](gap.svg)',
    'The steps of the move with the median gap, each bar as long as its move took (`migrate --trace`):',
    '![steps of a move](steps.svg)',
    ...medianTraces.map(({ label, trace }) => `${label}:\n\n\`\`\`\n${trace.text}\n\`\`\``),
  ].join('\n\n');
  const measured = new Map(cases.map((result) => [result.sizeMib, result]));
  const sizes = [...new Set([...measured.keys(), ...skipped.keys()])].sort((result, other) => result - other);
  return {
    body,
    rows: sizes.map((mib) => row(mib, measured.get(mib), skipped.get(mib) ?? '')),
    plot: logPlot({
      title: 'Gap of a program while it moves',
      xLabel: 'MiB of random touched memory',
      yLabel: 'longest hole, ms',
      series: series(cases),
    }),
    steps: stepBars('Where the time of a move goes', medianTraces),
  };
}
