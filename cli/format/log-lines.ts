// Merges, filters and formats the event journals of all nodes for `krgadm log`, which prints one line per
// entry.
import type { LogEntry__Output as LogEntry } from '../../proto';
import { formatTimestamp } from './time';
import type { NameResolver } from './name-resolver';
import { printable } from './printable';

/**
 * Sorts the entries by time. The entries of each node keep their order even if the node's clock was set back.
 */
export function mergeEntries(entries: readonly LogEntry[]): LogEntry[] {
  // Each agent sends its entries in the order in which they were written. An entry that is older than its
  // predecessor is therefore sorted with the predecessor's time.
  const latestMs = new Map<number, number>();
  const timed = entries.map((entry) => {
    const orderMs = Math.max(entry.timeMs, latestMs.get(entry.node) ?? entry.timeMs);
    latestMs.set(entry.node, orderMs);
    return { entry, orderMs };
  });
  return timed.sort((a, b) => a.orderMs - b.orderMs).map(({ entry }) => entry);
}

/** Formats an entry as one line: time, node, kind, text and, if present, the ID of the migration attempt. */
export function formatEntry(entry: LogEntry, names: NameResolver): string {
  const id = entry.id === '' ? '' : ` [${printable(entry.id)}]`;
  return `${formatTimestamp(entry.timeMs)} ${names.nodeName(entry.node)} ${entry.kind} ${printable(entry.text)}${id}`;
}

/** Returns whether an entry concerns `subject`, which is either a PID or the ID of a migration attempt. */
export function isAbout(subject: string, { pid, id, migration, text }: LogEntry): boolean {
  if (!/^\d+$/.test(subject)) return id === subject;
  return (
    String(pid) === subject ||
    String(migration?.pid ?? 0) === subject ||
    new RegExp(`(?<![\\d.])${subject}(?![\\d.]*\\d)`).test(text)
  );
}

/**
 * Detects new entries for `krgadm log --follow`, which repeatedly fetches the newest entries. The follower
 * compares whole entries instead of timestamps, because the nodes' clocks differ and may be set back.
 * Identical entries are counted, so a repeated entry is not lost.
 */
export class LogFollower {
  /** For each node ID, the number of occurrences of each entry in the node's last reply. */
  private readonly seen = new Map<number, ReadonlyMap<string, number>>();

  /**
   * Returns the entries that were not in the same node's last reply, sorted by time. If a node is absent from
   * this reply, the node's last entries are remembered for the next comparison.
   */
  takeNew(entries: readonly LogEntry[]): LogEntry[] {
    const counts = new Map<number, Map<string, number>>();
    const found = entries.filter((entry) => {
      const ofNode = counts.get(entry.node) ?? new Map<string, number>();
      counts.set(entry.node, ofNode);
      const identity = JSON.stringify([entry.timeMs, entry.kind, entry.text]);
      const count = (ofNode.get(identity) ?? 0) + 1;
      ofNode.set(identity, count);
      return count > (this.seen.get(entry.node)?.get(identity) ?? 0);
    });
    for (const [node, ofNode] of counts) this.seen.set(node, ofNode);
    return mergeEntries(found);
  }
}
