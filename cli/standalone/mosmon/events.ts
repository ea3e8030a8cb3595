// The recent events that mosmon, the terminal load monitor, lists below its bar chart: migrations, refused
// migrations, and nodes that join or leave.
import type { LogEntry__Output as LogEntry } from '../../../proto';
import type { Line } from './line';
import { printable } from '../../format/printable';

export interface ClusterEvent {
  readonly entry: LogEntry;
  /** The time at which mosmon received the entry, in milliseconds on the local monotonic clock. */
  readonly receivedMs: number;
}

/**
 * The kinds of log entry that are shown. Scheduler decisions are omitted, because they would duplicate these
 * entries.
 */
const KINDS: readonly string[] = ['migration', 'refused', 'node'];
/** How long the source and target nodes of a migration stay marked in the chart. */
export const MARKER_DURATION_MS = 3_000;
const MAX_EVENTS = 50;

/** Appends the log entries that count as events, and keeps only the newest `MAX_EVENTS` events. */
export function appendEvents(
  events: readonly ClusterEvent[],
  entries: readonly LogEntry[],
  receivedMs: number,
): readonly ClusterEvent[] {
  const added = entries.filter((entry) => KINDS.includes(entry.kind)).map((entry) => ({ entry, receivedMs }));
  return added.length === 0 ? events : [...events, ...added].slice(-MAX_EVENTS);
}

/**
 * Formats an event as one line, such as `12:03:04 65602 awk n1 > n2 48 ms, balancing`. The duration is the
 * migration's downtime.
 */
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

/**
 * Returns a marker for each node with a recent migration: `^` if a process left, `v` if a process arrived,
 * and `x` for both.
 */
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
