// Computes the timeline in the process panel of krgview's page, which shows the nodes where a process has
// run.
import type { ProcessRow, SpanRow } from '../../wire';

/** One stay on a node. `from` and `to` are fractions of the whole timeline, from 0 to 1. */
export interface TimelineSegment {
  readonly from: number;
  readonly to: number;
  readonly row: SpanRow;
}

/**
 * Returns one segment per stay on a node, in time order, covering `startMs` to `nowMs`. The last segment is
 * always on the process's current node, even if the history does not include that stay yet.
 */
export function buildTimeline(
  spans: readonly SpanRow[],
  current: ProcessRow,
  startMs: number,
  nowMs: number,
): TimelineSegment[] {
  const merged: SpanRow[] = [];
  for (const span of [...spans].sort((a, b) => a.startMs - b.startMs)) {
    const last = merged.at(-1);
    if (last?.node === span.node) merged[merged.length - 1] = { ...span, startMs: last.startMs };
    else merged.push(span);
  }
  const last = merged.at(-1);
  if (last?.node !== current.node) {
    const { pid, node, home, comm, demand, rssMib } = current;
    const since = last === undefined ? startMs : last.endMs || nowMs;
    merged.push({ pid, node, home, comm, demand, rssMib, startMs: since, endMs: 0 });
  }
  const share = (ms: number): number => Math.min(1, Math.max(0, (ms - startMs) / (nowMs - startMs)));
  return merged.map((row, index) => ({
    from: index === 0 ? 0 : share(row.startMs),
    to: share(merged[index + 1]?.startMs ?? nowMs),
    row,
  }));
}
