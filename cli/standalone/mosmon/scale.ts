// The Y axis: where it ends, which values are written beside it, and how high a value stands.

export interface Scale {
  /** The value of the uppermost line. */
  readonly top: number;
  /** The values to write, rising, beginning with that of the axis and ending with `top`. */
  readonly ticks: readonly number[];
  /** Of a logarithmic scale: the value of the axis. A linear one begins with 0. */
  readonly bottom?: number;
}

/** 1, 2 and 5 times a power of ten: steps people can add up in their heads. */
const DECIMAL_STEPS = [1, 2, 5, 10] as const;
/** Less than a tenth of a processor is as good as nothing. */
const LOG_BOTTOM = 0.1;

/** A scale from 0 up to at least `largest`, in round decimal steps; `count` steps at most. */
export function decimalScale(largest: number, count: number): Scale {
  const minStep = largest / count;
  const power = 10 ** Math.floor(Math.log10(minStep));
  const factor = DECIMAL_STEPS.find((step) => step * power >= minStep * (1 - 1e-9)) ?? 10;
  return stepped(largest, factor * power);
}

/** A scale for bytes: its steps are powers of two. */
export function binaryScale(largest: number, count: number): Scale {
  return stepped(largest, 2 ** Math.ceil(Math.log2(largest / count)));
}

/**
 * A logarithmic scale from 0.1 up to at least `largest`: 1, 2, 5, 10, 20 ..., or powers of ten where more
 * than `count` steps would be written.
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

/** How high a value stands, from 0 for the axis to 1 for the uppermost line. */
export function relativeHeight(value: number, { top, bottom }: Scale): number {
  if (bottom === undefined) return Math.min(value, top) / top;
  return value <= bottom ? 0 : Math.log(Math.min(value, top) / bottom) / Math.log(top / bottom);
}

function stepped(largest: number, step: number): Scale {
  // A thousandth of a step above a tick is rounding, not a reason for one more.
  const steps = Math.max(1, Math.ceil(largest / step - 1e-3));
  return { top: steps * step, ticks: Array.from({ length: steps + 1 }, (_, index) => index * step) };
}
