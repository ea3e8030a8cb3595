// Where a process has been, as a lane of time. Pure.
import type { ProcessRow, SpanRow } from '../../wire';

/** `from` and `to` are shares of the whole lane. */
export interface TimelineSegment {
  readonly from: number;
  readonly to: number;
  readonly row: SpanRow;
}

/** In order, one for each node in turn, up to where it is now. */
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
