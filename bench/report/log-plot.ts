// Renders a log-log plot as SVG, for the downtime report. Does no I/O.
import { box, escapeXml, line, svgDocument, text } from './svg';

export interface Series {
  readonly name: string;
  readonly color: string;
  readonly points: ReadonlyArray<{
    readonly x: number;
    readonly y: number;
    readonly low: number;
    readonly high: number;
  }>;
}

export interface Plot {
  readonly title: string;
  readonly xLabel: string;
  readonly yLabel: string;
  readonly series: readonly Series[];
}

const WIDTH = 640;
const HEIGHT = 400;
const LEFT = 70;
const RIGHT = 620;
const TOP = 40;
const BOTTOM = 345;

/**
 * Returns the SVG document. Each point is a median with an error bar from the minimum to the maximum. The
 * horizontal grid lines are at powers of ten.
 */
export function logPlot({ title, xLabel, yLabel, series }: Plot): string {
  const points = series.flatMap((item) => item.points);
  if (points.length === 0)
    return svgDocument(WIDTH, HEIGHT, [
      text(WIDTH / 2, HEIGHT / 2, `${title}: nothing was measured`, 'middle'),
    ]);
  const xs = [...new Set(points.map((point) => point.x))].sort((left, right) => left - right);
  const toX = scale(Math.min(...xs) / 1.5, Math.max(...xs) * 1.5, LEFT, RIGHT);
  const [lowest, highest] = [
    decade(Math.min(...points.map((point) => point.low)), Math.floor),
    decade(Math.max(...points.map((point) => point.high)), Math.ceil),
  ];
  const toY = scale(lowest, Math.max(highest, lowest * 10), BOTTOM, TOP);
  return svgDocument(WIDTH, HEIGHT, [
    text(WIDTH / 2, 22, title, 'middle'),
    text(WIDTH / 2, HEIGHT - 15, xLabel, 'middle'),
    `<text transform="translate(16 ${(TOP + BOTTOM) / 2}) rotate(-90)" text-anchor="middle">${escapeXml(yLabel)}</text>`,
    ...decades(lowest, highest).flatMap((y) => [
      line(LEFT, toY(y), RIGHT, toY(y), '#ddd'),
      text(LEFT - 6, toY(y) + 4, String(y), 'end'),
    ]),
    ...xs.flatMap((x) => [
      line(toX(x), BOTTOM, toX(x), BOTTOM + 4, 'black'),
      text(toX(x), BOTTOM + 17, String(x), 'middle'),
    ]),
    line(LEFT, BOTTOM, RIGHT, BOTTOM, 'black'),
    line(LEFT, TOP, LEFT, BOTTOM, 'black'),
    ...series.flatMap((item, index) => [
      ...drawSeries(item, toX, toY),
      box(LEFT + 12, TOP + 6 + 18 * index, 10, 10, item.color),
      text(LEFT + 28, TOP + 15 + 18 * index, item.name, 'start'),
    ]),
  ]);
}

type Scale = (value: number) => number;

function scale(from: number, to: number, start: number, end: number): Scale {
  return (value) =>
    Math.round(10 * (start + ((end - start) * Math.log(value / from)) / Math.log(to / from))) / 10;
}

function decade(value: number, round: (exponent: number) => number): number {
  return 10 ** round(Math.log10(value));
}

function decades(lowest: number, highest: number): number[] {
  return Array.from({ length: Math.round(Math.log10(highest / lowest)) + 1 }, (_, index) =>
    Number((lowest * 10 ** index).toPrecision(1)),
  );
}

function drawSeries({ color, points }: Series, toX: Scale, toY: Scale): string[] {
  const path = points
    .map((point, index) => `${index === 0 ? 'M' : 'L'}${toX(point.x)} ${toY(point.y)}`)
    .join(' ');
  return [
    `<path d="${path}" fill="none" stroke="${color}" stroke-width="2"/>`,
    ...points.flatMap((point) => [
      line(toX(point.x), toY(point.low), toX(point.x), toY(point.high), color),
      `<circle cx="${toX(point.x)}" cy="${toY(point.y)}" r="3.5" fill="${color}"/>`,
    ]),
  ];
}
