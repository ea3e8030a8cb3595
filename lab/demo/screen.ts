// The output of the load-balancing demo. Progress is redrawn in place on a terminal, and otherwise printed as
// an occasional line.
export interface Screen {
  /**
   * Updates the progress display. Drawing is rate-limited, so the function can be called often. A call with
   * `last` always draws.
   */
  readonly draw: (frame: () => string[], line: () => string, last?: boolean) => void;
  /** Prints lines that are never overwritten. */
  readonly print: (...lines: string[]) => void;
}

const REDRAW_MS = 1000;
const LINE_MS = 2000;

/**
 * Creates a `Screen` on a stream. Frames are truncated to the terminal's width, because a wrapped line would
 * break the redrawing.
 */
export function openScreen(stream: NodeJS.WriteStream): Screen {
  let drawn = 0;
  let nextMs = 0;
  const due = (intervalMs: number): boolean => {
    if (performance.now() < nextMs) return false;
    nextMs = performance.now() + intervalMs;
    return true;
  };
  return {
    draw: (frame, line, last = false) => {
      if (!due(stream.isTTY ? REDRAW_MS : LINE_MS) && !last) return;
      const lines = stream.isTTY ? frame().map((text) => text.slice(0, stream.columns - 1)) : [line()];
      stream.write(`${drawn > 0 ? `\x1b[${drawn}A\x1b[J` : ''}${lines.join('\n')}\n`);
      drawn = stream.isTTY ? lines.length : 0;
    },
    print: (...lines) => {
      drawn = 0;
      nextMs = 0;
      stream.write(lines.map((text) => `${text}\n`).join(''));
    },
  };
}
