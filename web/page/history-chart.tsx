// The chart of the last hour in the footer of krgview's page, drawn with uPlot. The line is the mean load per
// CPU, the band spans from the least to the most loaded node, and the bars along the bottom count migrations.
// With more than ten nodes, the band omits the top and bottom 10% of the nodes.
import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';
import type { Curve } from './model/history';
import { formatClock } from './model/format';

interface HistoryChartProps {
  readonly curve: Curve | undefined;
  /** The time of each migration, in Unix seconds. */
  readonly migrationTimes: readonly number[];
  /** The moment that the page shows, in Unix seconds; undefined in the live view. */
  readonly at: number | undefined;
  readonly theme: string;
  readonly onSeek: (seconds: number) => void;
}

const NOW_PX = 8;

export function HistoryChart({ curve, migrationTimes, at, theme, onSeek }: HistoryChartProps): JSX.Element {
  const container = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot | undefined>(undefined);
  const latest = useRef({ migrationTimes, onSeek });
  latest.current = { migrationTimes, onSeek };
  const hasCurve = curve !== undefined && curve.t.length > 0;
  useEffect(() => {
    const element = container.current;
    if (element === null || !hasCurve) return undefined;
    const created = new uPlot(
      optionsOf(element, () => latest.current.migrationTimes),
      [[], [], [], []],
      element,
    );
    chart.current = created;
    const resizing = new ResizeObserver(() => created.setSize(sizeOf(element)));
    resizing.observe(element);
    listen(created, (seconds) => latest.current.onSeek(seconds));
    return () => {
      resizing.disconnect();
      created.destroy();
    };
  }, [theme, hasCurve]);
  useEffect(() => {
    if (curve !== undefined) chart.current?.setData([curve.t, curve.max, curve.min, curve.mean]);
  }, [curve, theme, hasCurve]);
  const plot = chart.current;
  const x =
    plot === undefined || at === undefined ? undefined : plot.valToPos(at, 'x') + plot.over.offsetLeft;
  return (
    <div class="time-host">
      <div class="plot" ref={container} />
      {x !== undefined && <i class="head" style={{ transform: `translateX(${x}px)` }} />}
    </div>
  );
}

function sizeOf({ clientWidth, clientHeight }: HTMLElement): { width: number; height: number } {
  return { width: clientWidth, height: clientHeight };
}

function cssVariable(name: string): string {
  return getComputedStyle(document.documentElement).getPropertyValue(name).trim();
}

function optionsOf(element: HTMLElement, migrationTimes: () => readonly number[]): uPlot.Options {
  const axis = {
    stroke: cssVariable('--faint'),
    font: `11px ${cssVariable('--font')}`,
    ticks: { show: false },
    grid: { show: false },
  };
  const invisible = { stroke: 'transparent', points: { show: false } };
  return {
    ...sizeOf(element),
    padding: [6, 0, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { setScale: false, x: false }, points: { show: false } },
    scales: {
      x: { time: true, range: (_, from, to) => [Math.min(from, to - 600), to] },
      y: { range: [-34, 205] },
    },
    axes: [
      {
        ...axis,
        size: 20,
        space: 70,
        values: timesOf,
      },
      { ...axis, size: 44, splits: [0, 100, 200], values: (_, splits) => splits.map((value) => `${value}%`) },
    ],
    series: [
      {},
      invisible,
      invisible,
      { stroke: cssVariable('--text'), width: 1.5, points: { show: false } },
    ],
    bands: [{ series: [1, 2], fill: cssVariable('--band') }],
    hooks: { drawClear: [drawCapacity], draw: [(plot) => drawMigrations(plot, migrationTimes())] },
  };
}

// Formats the time axis as HH:MM. Omits a label at the right edge, which would be clipped, and labels between
// full minutes, which would repeat the same text.
function timesOf(plot: uPlot, splits: readonly number[]): string[] {
  const width = plot.bbox.width / devicePixelRatio;
  const isShown = (at: number): boolean => at % 60 === 0 && plot.valToPos(at, 'x') < width - 14;
  return splits.map((at) => (isShown(at) ? formatClock(at * 1000).slice(0, 5) : ''));
}

function listen(plot: uPlot, seek: (seconds: number) => void): void {
  const { over } = plot;
  const pick = ({ clientX }: PointerEvent): void => {
    const { left, width } = over.getBoundingClientRect();
    const x = Math.min(width, Math.max(0, clientX - left));
    seek(x > width - NOW_PX ? Infinity : plot.posToVal(x, 'x'));
  };
  over.addEventListener('pointerdown', (event) => {
    over.setPointerCapture(event.pointerId);
    pick(event);
  });
  over.addEventListener('pointermove', (event) => {
    if (over.hasPointerCapture(event.pointerId)) pick(event);
  });
}

// Draws the dashed 100% line, at which each CPU has one runnable thread.
function drawCapacity(plot: uPlot): void {
  const { ctx, bbox } = plot;
  const y = plot.valToPos(100, 'y', true);
  ctx.save();
  ctx.strokeStyle = cssVariable('--line');
  ctx.lineWidth = devicePixelRatio;
  ctx.setLineDash([3 * devicePixelRatio, 4 * devicePixelRatio]);
  ctx.beginPath();
  ctx.moveTo(bbox.left, y);
  ctx.lineTo(bbox.left + bbox.width, y);
  ctx.stroke();
  ctx.restore();
}

// Draws a histogram of migrations with 3-pixel bins. A bar's height grows with the square root of the count.
function drawMigrations(plot: uPlot, migrationTimes: readonly number[]): void {
  const { ctx, bbox } = plot;
  const step = 3 * devicePixelRatio;
  const counts = new Map<number, number>();
  for (const seconds of migrationTimes) {
    const at = Math.floor((plot.valToPos(seconds, 'x', true) - bbox.left) / step);
    if (at >= 0) counts.set(at, (counts.get(at) ?? 0) + 1);
  }
  const maxCount = Math.max(4, ...counts.values());
  const floor = bbox.top + bbox.height;
  const availableHeight = floor - plot.valToPos(0, 'y', true) - 3 * devicePixelRatio;
  ctx.save();
  ctx.fillStyle = cssVariable('--accent');
  for (const [at, count] of counts) {
    const high = Math.max(2 * devicePixelRatio, Math.sqrt(count / maxCount) * availableHeight);
    ctx.fillRect(bbox.left + at * step, floor - high, step - devicePixelRatio, high);
  }
  ctx.restore();
}
