// Y axis scales for the bar chart of mosmon, the terminal load monitor: the range, the tick values, and the
// mapping from a value to a height.

export interface Scale {
  /** The value at the top of the axis. */
  readonly top: number;
  /** The tick values in ascending order, from the baseline to `top`. */
  readonly ticks: readonly number[];
  /** The baseline value of a logarithmic scale. Undefined for a linear scale, which starts at 0. */
  readonly bottom?: number;
}

/** Steps are 1, 2 or 5 times a power of ten, which are easy to read. */
const DECIMAL_STEPS = [1, 2, 5, 10] as const;
/** The baseline of the logarithmic scale. A load below a tenth of a CPU is negligible. */
const LOG_BOTTOM = 0.1;

/** Returns a linear scale from 0 to at least `largest`, with at most `count` round decimal steps. */
export function decimalScale(largest: number, count: number): Scale {
  const minStep = largest / count;
  const power = 10 ** Math.floor(Math.log10(minStep));
  const factor = DECIMAL_STEPS.find((step) => step * power >= minStep * (1 - 1e-9)) ?? 10;
  return stepped(largest, factor * power);
}

/** Returns a linear scale for bytes, whose step is a power of two. */
export function binaryScale(largest: number, count: number): Scale {
  return stepped(largest, 2 ** Math.ceil(Math.log2(largest / count)));
}

/**
 * Returns a logarithmic scale from 0.1 to at least `largest`, with ticks at 1, 2, 5, 10, 20 and so on. If
 * that makes more than `count` steps, only the powers of ten and the top, or only the two ends, get a tick.
 */
export function logarithmicScale(largest: number, count: number): Scale {
  const all = [LOG_BOTTOM];
  while ((all.at(-1) ?? 0) < largest * (1 - 1e-9))
    all.push(LOG_BOTTOM * (DECIMAL_STEPS[all.length % 3] ?? 1) * 10 ** Math.floor(all.length / 3));
  const top = all.at(-1) ?? 1;
  const coarse = all.filter((_, index) => index % 3 === 0 || index === all.length - 1);
  return {
    top,
    bottom: LOG_BOTTOM,
    ticks: all.length - 1 <= count ? all : coarse.length - 1 <= count ? coarse : [LOG_BOTTOM, top],
  };
}

/** Returns the height of a value as a fraction, from 0 at the baseline to 1 at the top. */
export function relativeHeight(value: number, { top, bottom }: Scale): number {
  if (bottom === undefined) return Math.min(value, top) / top;
  return value <= bottom ? 0 : Math.log(Math.min(value, top) / bottom) / Math.log(top / bottom);
}

function stepped(largest: number, step: number): Scale {
  // Treat an excess of up to a thousandth of a step as a rounding error instead of adding a step.
  const steps = Math.max(1, Math.ceil(largest / step - 1e-3));
  return { top: steps * step, ticks: Array.from({ length: steps + 1 }, (_, index) => index * step) };
}
