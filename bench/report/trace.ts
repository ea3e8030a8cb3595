// What `migrate --trace` printed, read back: the steps of a move with what each counts. Pure.

export interface TraceStep {
  readonly name: string;
  readonly node: string;
  readonly ms: number;
  /** Its share of the whole: less than `ms` says for a step that ran beside another. */
  readonly percent: number;
}

export interface Trace {
  readonly text: string;
  readonly steps: readonly TraceStep[];
  readonly totalMs: number;
  /** How the memory travelled: copy, postcopy or precopy; empty where it was not said. */
  readonly mode: string;
}

/** Reads the table; what is no line of it is passed over. */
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

/** That of several which lies in the middle by its figure; undefined of none. */
export function medianOf<T>(all: readonly T[], metric: (item: T) => number): T | undefined {
  return [...all].sort((left, right) => metric(left) - metric(right))[Math.floor((all.length - 1) / 2)];
}
