// Renders a line plot with error bars as SVG, for the scheduler benchmark. Each axis can be linear or
// logarithmic. Does no I/O.
import { box, escapeXml, line, svgDocument, text } from '../report/svg';

export interface Line {
  readonly name: string;
  readonly color: string;
  readonly points: ReadonlyArray<{
    readonly x: number;
    readonly y: number;
    readonly low?: number;
    readonly high?: number;
  }>;
  /** Whether to mark each point with a dot (default true). Disable this for dense curves. */
  readonly dots?: boolean;
  /** Dashed lines show theoretical or ideal values. */
  readonly dashed?: boolean;
}

export interface LinePlot {
  readonly title: string;
  readonly xLabel: string;
  readonly yLabel: string;
  readonly lines: readonly Line[];
  readonly logX?: boolean;
  readonly logY?: boolean;
  /**
   * A value that the y axis must include, typically its origin. By default the axis starts near the smallest
   * value.
   */
  readonly fromY?: number;
}

/** A colorblind-safe palette (Okabe and Ito). */
export const COLORS = ['#0072b2', '#d55e00', '#009e73', '#cc79a7', '#e69f00', '#56b4e9', '#000000'] as const;

const [WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM] = [680, 420, 70, 500, 40, 365];

/** Returns the plot as an SVG document. Points with non-finite coordinates are omitted. */
export function renderLinePlot(plot: LinePlot): string {
  const points = plot.lines
    .flatMap((series) => series.points)
    .filter(({ x, y }) => Number.isFinite(x) && Number.isFinite(y));
  if (points.length === 0)
    return svgDocument(WIDTH, HEIGHT, [
      text(WIDTH / 2, HEIGHT / 2, `${plot.title}: nothing was measured`, 'middle'),
    ]);
  const xs = buildAxis(
    points.map(({ x }) => x),
    plot.logX === true,
    LEFT,
    RIGHT,
  );
  const heights = points
    .flatMap(({ y, low, high }) => [y, low ?? y, high ?? y])
    .filter((y) => Number.isFinite(y) && (plot.logY !== true || y > 0));
  const ys = buildAxis(
    plot.fromY === undefined ? heights : [plot.fromY, ...heights],
    plot.logY === true,
    BOTTOM,
    TOP,
  );
  return svgDocument(WIDTH, HEIGHT, [
    text(WIDTH / 2, 22, plot.title, 'middle'),
    text((LEFT + RIGHT) / 2, HEIGHT - 15, plot.xLabel, 'middle'),
    `<text transform="translate(16 ${(TOP + BOTTOM) / 2}) rotate(-90)" text-anchor="middle">${escapeXml(plot.yLabel)}</text>`,
    ...ys.ticks.flatMap((y) => [
      line(LEFT, ys.toPixel(y), RIGHT, ys.toPixel(y), '#ddd'),
      text(LEFT - 6, ys.toPixel(y) + 4, formatTick(y), 'end'),
    ]),
    ...xs.ticks.flatMap((x) => [
      line(xs.toPixel(x), BOTTOM, xs.toPixel(x), BOTTOM + 4, 'black'),
      text(xs.toPixel(x), BOTTOM + 17, formatTick(x), 'middle'),
    ]),
    line(LEFT, BOTTOM, RIGHT, BOTTOM, 'black'),
    line(LEFT, TOP, LEFT, BOTTOM, 'black'),
    ...plot.lines.flatMap((series, index) => [
      ...renderSeries(series, xs.toPixel, ys.toPixel),
      ...renderLegendEntry(series, TOP + 8 + 20 * index),
    ]),
  ]);
}

interface Axis {
  readonly toPixel: (value: number) => number;
  readonly ticks: readonly number[];
}

function buildAxis(values: readonly number[], log: boolean, start: number, end: number): Axis {
  const [min, max] = [Math.min(...values), Math.max(...values)];
  const ticks = log ? logTicks(min, max) : linearTicks(min, max);
  const [from = min, to = max] = [ticks[0], ticks.at(-1)];
  const fraction = (value: number): number =>
    log ? Math.log(value / from) / Math.log(to / from) : (value - from) / (to - from);
  return {
    ticks,
    toPixel: (value) =>
      Math.round(
        10 *
          (start +
            (end - start) * Math.max(0, Math.min(1, fraction(Math.max(value, log ? from : -Infinity))))),
      ) / 10,
  };
}

function logTicks(min: number, max: number): number[] {
  const from = Math.floor(Math.log10(min));
  return Array.from({ length: Math.max(2, Math.ceil(Math.log10(max)) - from + 1) }, (_, index) =>
    Number((10 ** (from + index)).toPrecision(1)),
  );
}

// Returns about six evenly spaced ticks at round values that cover the range.
function linearTicks(min: number, max: number): number[] {
  const rough = (max - min || Math.abs(max) || 1) / 5;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * ([1, 2, 5, 10].find((times) => times * power >= rough) ?? 10);
  const from = Math.floor(min / step);
  return Array.from({ length: Math.max(2, Math.ceil(max / step - 1e-9) - from + 1) }, (_, index) =>
    Number(((from + index) * step).toPrecision(12)),
  );
}

function formatTick(value: number): string {
  return value >= 10_000 ? value.toLocaleString('en-US') : String(value);
}

function renderSeries(
  { color, points, dots = true, dashed = false }: Line,
  toX: (x: number) => number,
  toY: (y: number) => number,
): string[] {
  const finitePoints = points.filter(({ x, y }) => Number.isFinite(x) && Number.isFinite(y));
  const path = finitePoints
    .map(({ x, y }, index) => `${index === 0 ? 'M' : 'L'}${toX(x)} ${toY(y)}`)
    .join(' ');
  const bars = finitePoints.flatMap(({ x, low, high }) =>
    Number.isFinite(low) && Number.isFinite(high)
      ? [line(toX(x), toY(low ?? 0), toX(x), toY(high ?? 0), color)]
      : [],
  );
  const markers = dots
    ? finitePoints.map(({ x, y }) => `<circle cx="${toX(x)}" cy="${toY(y)}" r="3" fill="${color}"/>`)
    : [];
  return [
    `<path d="${path}" fill="none" stroke="${color}" stroke-width="2"${dashed ? ' stroke-dasharray="6 4"' : ''}/>`,
    ...bars,
    ...markers,
  ];
}

function renderLegendEntry({ name, color }: Line, y: number): string[] {
  return [box(RIGHT + 14, y, 10, 10, color), text(RIGHT + 30, y + 9, name, 'start', 11)];
}
