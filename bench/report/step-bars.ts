// Renders migration traces as an SVG chart with one stacked bar per migration. All bars have the same length,
// and each segment shows one step's share of the total time. Does no I/O.
import { box, svgDocument, text } from './svg';
import type { Trace } from './trace';

export interface Bar {
  readonly label: string;
  readonly trace: Trace;
}

const WIDTH = 860;
const LEFT = 110;
const RIGHT = 840;
const TOP = 44;
const BAR = 30;
const ROW = 52;
const LEGEND_ROW = 18;
const LEGEND_COLUMNS = 5;
const PALETTE = [
  '#4e79a7',
  '#f28e2b',
  '#e15759',
  '#76b7b2',
  '#59a14f',
  '#edc948',
  '#b07aa1',
  '#ff9da7',
  '#9c755f',
  '#86bcb6',
  '#d37295',
  '#a0cbe8',
  '#ffbe7d',
  '#8cd17d',
  '#b6992d',
  '#499894',
  '#fabfd2',
  '#79706e',
];
const MIN_LABEL_WIDTH = 46; // narrower segments get no label

/**
 * Returns the SVG document. Segments follow the order of the steps in the trace, so the post-copy memory
 * transfer comes last.
 */
export function stepBars(title: string, bars: readonly Bar[]): string {
  const names = [...new Set(bars.flatMap(({ trace }) => trace.steps.map((step) => step.name)))];
  const color = (name: string): string => PALETTE[names.indexOf(name) % PALETTE.length] ?? '#888';
  const legendTop = TOP + ROW * bars.length + 10;
  const legend = names.flatMap((name, index) => {
    const [x, y] = [
      LEFT + ((RIGHT - LEFT) / LEGEND_COLUMNS) * (index % LEGEND_COLUMNS),
      legendTop + LEGEND_ROW * Math.floor(index / LEGEND_COLUMNS),
    ];
    return [box(round(x), y, 10, 10, color(name)), text(round(x + 15), y + 9, name, 'start')];
  });
  return svgDocument(WIDTH, legendTop + LEGEND_ROW * Math.ceil(names.length / LEGEND_COLUMNS) + 12, [
    text(WIDTH / 2, 22, title, 'middle'),
    ...bars.flatMap((bar, index) => drawBar(bar, TOP + ROW * index, color)),
    ...legend,
  ]);
}

function drawBar({ label, trace }: Bar, top: number, color: (name: string) => string): string[] {
  const totalPercent = trace.steps.reduce((sum, step) => sum + step.percent, 0) || 1;
  let x = LEFT;
  const parts = trace.steps
    .filter((step) => step.percent > 0)
    .flatMap((step) => {
      const width = ((RIGHT - LEFT) * step.percent) / totalPercent;
      const from = x;
      x += width;
      const labels =
        width < MIN_LABEL_WIDTH
          ? []
          : [
              text(
                round(from + width / 2),
                top + BAR + 12,
                `${step.name} ${step.ms.toFixed(0)}`,
                'middle',
                10,
              ),
            ];
      return [box(round(from), top, round(width), BAR, color(step.name)), ...labels];
    });
  return [
    text(LEFT - 8, top + 13, label, 'end'),
    text(LEFT - 8, top + 27, `${trace.totalMs.toFixed(0)} ms`, 'end'),
    ...parts,
  ];
}

function round(value: number): number {
  return Math.round(value * 10) / 10;
}
