// Parses the output of `migrate --trace`, which lists the steps of a migration and their durations. Does no
// I/O.

export interface TraceStep {
  readonly name: string;
  readonly node: string;
  readonly ms: number;
  /**
   * The step's share of the total time. The share is smaller than `ms` implies if the step overlapped another
   * step.
   */
  readonly percent: number;
}

export interface Trace {
  readonly text: string;
  readonly steps: readonly TraceStep[];
  readonly totalMs: number;
  /** The memory transfer mode: copy, postcopy or precopy. Empty if the output names no mode. */
  readonly mode: string;
}

/** Parses the table of steps, and ignores lines that do not belong to the table. */
export function readTrace(text: string): Trace {
  const lines = [...text.matchAll(/^(\S+(?: \S+)*?)\s+(\S+)\s+(\d+\.\d+)\s+(?:(\d+\.\d+)%|-)$/gm)].map(
    ([, name = '', node = '', ms, percent]) => ({
      name,
      node,
      ms: Number(ms),
      percent: Number(percent ?? 0),
    }),
  );
  return {
    text: text.trim(),
    steps: lines.filter(({ name }) => name !== 'total'),
    totalMs: lines.find(({ name }) => name === 'total')?.ms ?? NaN,
    mode: /^(copy|postcopy|precopy): /m.exec(text)?.[1] ?? '',
  };
}

/**
 * Returns the item with the median `metric` (the lower of the two middle items for an even count), or
 * undefined for an empty array.
 */
export function medianOf<T>(all: readonly T[], metric: (item: T) => number): T | undefined {
  return [...all].sort((left, right) => metric(left) - metric(right))[Math.floor((all.length - 1) / 2)];
}
