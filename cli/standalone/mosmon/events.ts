// What happened lately, as lines below the bars: moves, refused moves, nodes that come and go.
import type { LogEntry__Output as LogEntry } from '../../../proto';
import type { Line } from './line';
import { printable } from '../../format/printable';

export interface ClusterEvent {
  readonly entry: LogEntry;
  /** When it was heard, on this machine's monotonic clock, in milliseconds. */
  readonly receivedMs: number;
}

/** Kinds of the log that are events; decisions would say the same once more. */
const KINDS: readonly string[] = ['migration', 'refused', 'node'];
/** How long the bars of a move are marked, in milliseconds. */
export const MARKER_DURATION_MS = 3_000;
const MAX_EVENTS = 50;

/** The happenings with these log entries behind them, of which the newest are kept. */
export function appendEvents(
  events: readonly ClusterEvent[],
  entries: readonly LogEntry[],
  receivedMs: number,
): readonly ClusterEvent[] {
  const added = entries.filter((entry) => KINDS.includes(entry.kind)).map((entry) => ({ entry, receivedMs }));
  return added.length === 0 ? events : [...events, ...added].slice(-MAX_EVENTS);
}

/** One line: `12:03:04 65602 awk n1 > n2 48 ms, balancing`. */
export function eventLine({ entry }: ClusterEvent, nodeName: (id: number) => string): Line {
  const clock = new Date(entry.timeMs).toTimeString().slice(0, 8);
  const { migration } = entry;
  if (entry.kind !== 'migration' || migration === null) {
    return [
      { text: `${clock} `, tone: 'faint' },
      { text: printable(entry.text), tone: entry.kind === 'refused' ? 'alert' : 'moved' },
    ];
  }
  const route = `${migration.pid} ${migration.comm} ${nodeName(migration.source)} > ${nodeName(migration.target)}`;
  return [
    { text: `${clock} `, tone: 'faint' },
    { text: printable(route), tone: 'moved' },
    { text: printable(` ${migration.downtimeMs.toFixed(0)} ms, ${migration.reason}`), tone: 'plain' },
  ];
}

/** Nodes that something left or came to just now: `^` and `v`, `x` for both. */
export function markersAt(events: readonly ClusterEvent[], nowMs: number): ReadonlyMap<number, string> {
  const markers = new Map<number, string>();
  const setMarker = (node: number, sign: string): void =>
    void markers.set(node, (markers.get(node) ?? sign) === sign ? sign : 'x');
  for (const {
    entry: { migration },
    receivedMs,
  } of events) {
    if (migration === null || nowMs - receivedMs >= MARKER_DURATION_MS) continue;
    setMarker(migration.source, '^');
    setMarker(migration.target, 'v');
  }
  return markers;
}
