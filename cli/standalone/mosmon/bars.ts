// The bars of mosmon and the numbers on the axis beside them, line by line from the top.
import { formatTick, type Measurement } from './measurement';
import { center } from './labels';
import type { Line, Span } from './line';
import { relativeHeight, type Scale } from './scale';
import type { Metric } from './view';
import { widthOf } from '../../format/printable';

export interface Bar {
  readonly measurement: Measurement;
  /** Written from top to bottom in place of the bar: what state the node is in; empty: it is online. */
  readonly stateLabel: string;
}

export interface Plot {
  readonly metric: Metric;
  readonly smooth: boolean;
  readonly scale: Scale;
  /** Lines for the bars, one of them kept free for what is written on the highest. */
  readonly height: number;
  /** Columns for each bar, the gap to the next one included. */
  readonly width: number;
  readonly axisWidth: number;
}

const EIGHTHS = ['', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'] as const;
/** How much of its columns a bar fills; the rest is the gap to the next. */
const BAR_SHARE = 0.6;

/** The lines of the plot, `height` of them. */
export function drawBars(bars: readonly Bar[], plot: Plot): Line[] {
  const ticks = tickTexts(plot);
  return Array.from({ length: plot.height }, (_, index) => {
    // Lines are counted from the axis upwards: line 0 stands on it.
    const line = plot.height - 1 - index;
    const axis: Span = { text: `${(ticks.get(line) ?? '').padStart(plot.axisWidth - 2)} |`, tone: 'plain' };
    return [axis, ...bars.map((bar) => cell(bar, line, plot))];
  });
}

// The value of a line is that of its upper edge; that of the axis is written beside the axis, if at all.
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
    const letters = [...stateLabel].slice(0, plot.height); // of a word that is too long the beginning says more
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
  // Guests stand on what is the node's own, in whole lines: letters instead of blocks tell them apart without
  // colours.
  if (line < Math.round(solid) && line >= Math.round(local))
    return { text: plot.smooth ? '▒' : 'o', tone: 'guest' };
  const upTo = Math.round(local) < Math.round(solid) ? Math.round(local) : solid;
  if (plot.smooth) {
    const eighths = Math.round(Math.min(1, Math.max(0, upTo - line)) * 8);
    if (eighths > 0) return { text: EIGHTHS[eighths] ?? ' ', tone: measurement.tone };
  } else if (line < Math.round(upTo)) return { text: '#', tone: measurement.tone };
  return { text: measurement.limit > measurement.value ? '+' : ' ', tone: 'faint' };
}

// How high the bar is seen to be: the text on it must not cover its uppermost eighth.
function visibleHeight(solid: number, plot: Plot): number {
  return plot.smooth ? Math.round(solid * 8) / 8 : Math.round(solid);
}
