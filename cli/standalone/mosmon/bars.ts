// Draws the bar chart of mosmon, the terminal load monitor: one bar per node and the labels of the Y axis, as
// lines from top to bottom.
import { formatTick, type Measurement } from './measurement';
import { center } from './labels';
import type { Line, Span } from './line';
import { relativeHeight, type Scale } from './scale';
import type { Metric } from './view';
import { widthOf } from '../../format/printable';

export interface Bar {
  readonly measurement: Measurement;
  /** The node's state, written vertically in place of the bar. Empty if a bar is drawn. */
  readonly stateLabel: string;
}

export interface Plot {
  readonly metric: Metric;
  readonly smooth: boolean;
  readonly scale: Scale;
  /** The height of the plot in lines. One line is reserved for the value label above the tallest bar. */
  readonly height: number;
  /** Terminal columns per bar, including the gap to the next bar. */
  readonly width: number;
  readonly axisWidth: number;
}

const EIGHTHS = ['', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'] as const;
/** The fraction of its columns that a bar fills. The rest is the gap between bars. */
const BAR_SHARE = 0.6;

/** Returns the `plot.height` lines of the plot, top line first. */
export function drawBars(bars: readonly Bar[], plot: Plot): Line[] {
  const ticks = tickTexts(plot);
  return Array.from({ length: plot.height }, (_, index) => {
    // Line numbers count upward, and line 0 is directly above the X axis.
    const line = plot.height - 1 - index;
    const axis: Span = { text: `${(ticks.get(line) ?? '').padStart(plot.axisWidth - 2)} |`, tone: 'plain' };
    return [axis, ...bars.map((bar) => cell(bar, line, plot))];
  });
}

// Returns the Y axis labels by line number. A line represents the value at its upper edge. The lowest tick is
// skipped, because frame.ts draws that label, if any, on the X axis.
function tickTexts(plot: Plot): ReadonlyMap<number, string> {
  const texts = new Map<number, string>();
  for (const tick of plot.scale.ticks.slice(1)) {
    texts.set(Math.round(heightOf(tick, plot)) - 1, formatTick(tick, plot.metric));
  }
  return texts;
}

function heightOf(value: number, plot: Plot): number {
  return relativeHeight(value, plot.scale) * (plot.height - 1);
}

function cell(bar: Bar, line: number, plot: Plot): Span {
  const { measurement, stateLabel } = bar;
  if (stateLabel !== '') {
    // if the label is too long, keep the start, which is more recognizable
    const letters = [...stateLabel].slice(0, plot.height);
    return { text: center(letters[letters.length - 1 - line] ?? '', plot.width), tone: 'gone' };
  }
  const solid = heightOf(measurement.value, plot);
  const local = heightOf(measurement.local, plot);
  const topLine = Math.max(
    Math.round(solid),
    Math.round(heightOf(measurement.limit, plot)),
    Math.ceil(visibleHeight(solid, plot)),
  );
  if (line === topLine)
    return {
      text: center(measurement.texts.find((text) => widthOf(text) < plot.width) ?? '', plot.width),
      tone: 'plain',
    };
  const { text, tone } =
    line > topLine
      ? { text: ' ', tone: 'plain' as const }
      : glyphAt(line, { solid, local }, measurement, plot);
  return { text: center(text.repeat(Math.max(1, Math.floor(plot.width * BAR_SHARE))), plot.width), tone };
}

function glyphAt(
  line: number,
  { solid, local }: { solid: number; local: number },
  measurement: Measurement,
  plot: Plot,
): Span {
  // The load of guests (processes from other nodes) is stacked on the node's own load, in whole lines. A
  // different glyph distinguishes the guests on terminals without color.
  if (line < Math.round(solid) && line >= Math.round(local))
    return { text: plot.smooth ? '▒' : 'o', tone: 'guest' };
  const upTo = Math.round(local) < Math.round(solid) ? Math.round(local) : solid;
  if (plot.smooth) {
    const eighths = Math.round(Math.min(1, Math.max(0, upTo - line)) * 8);
    if (eighths > 0) return { text: EIGHTHS[eighths] ?? ' ', tone: measurement.tone };
  } else if (line < Math.round(upTo)) return { text: '#', tone: measurement.tone };
  return { text: measurement.limit > measurement.value ? '+' : ' ', tone: 'faint' };
}

// Returns the bar's height as drawn, in lines. The value label goes above this height, so that the label does
// not cover a partly filled top line.
function visibleHeight(solid: number, plot: Plot): number {
  return plot.smooth ? Math.round(solid * 8) / 8 : Math.round(solid);
}
