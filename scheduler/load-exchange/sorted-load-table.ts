// The storage of the scheduler's load table: parallel arrays, sorted freshest first. With this layout, a
// merge is a single pass that rarely has to read a report object. Different tables share report objects.
import type { LoadTable, LoadEntry, NodeReport } from './types';

/** An immutable table of load reports, one per node, sorted freshest first. */
export class SortedLoadTable implements LoadTable {
  constructor(
    readonly reports: readonly NodeReport[],
    /** The node ID of each report. */
    readonly nodeIds: readonly number[],
    /** The sample time of each report, in ms on this node's clock. */
    readonly sampledAtMs: readonly number[],
    /**
     * An upper bound on the speed of the nodes in the table, which lets most searches for a faster node skip
     * the scan. The bound may come from a report that has been dropped. That causes a needless scan, but
     * never a missed node.
     */
    readonly maxSpeed: number,
  ) {}

  /**
   * Converts any load table to sorted form. A table that is already a `SortedLoadTable` is returned as is.
   */
  static of(loadTable: LoadTable): SortedLoadTable {
    if (loadTable instanceof SortedLoadTable) return loadTable;
    const entries = [...loadTable.values()].sort(
      (left, right) => right.sampledAtMs - left.sampledAtMs || left.nodeId - right.nodeId,
    );
    return SortedLoadTable.fromSorted(entries);
  }

  private static fromSorted(entries: readonly LoadEntry[]): SortedLoadTable {
    const maxSpeed = entries.reduce((fastest, { speed }) => Math.max(fastest, speed), 0);
    return new SortedLoadTable(
      entries,
      entries.map(({ nodeId }) => nodeId),
      entries.map(({ sampledAtMs }) => sampledAtMs),
      maxSpeed,
    );
  }

  get size(): number {
    return this.reports.length;
  }

  get(nodeId: number): LoadEntry | undefined {
    const position = this.nodeIds.indexOf(nodeId);
    return position < 0 ? undefined : this.entries(position, position + 1)[0];
  }

  has(nodeId: number): boolean {
    return this.nodeIds.includes(nodeId);
  }

  keys(): MapIterator<number> {
    return [...this.nodeIds].values();
  }

  values(): MapIterator<LoadEntry> {
    return this.entries(0, this.size).values();
  }

  [Symbol.iterator](): MapIterator<[number, LoadEntry]> {
    return this.entries(0, this.size)
      .map((entry): [number, LoadEntry] => [entry.nodeId, entry])
      .values();
  }

  /**
   * Returns whether any report satisfies the predicate, scanning freshest first. The scan allocates nothing,
   * because callers run it very often.
   */
  some(predicate: (report: NodeReport, sampledAtMs: number) => boolean): boolean {
    const { reports, sampledAtMs } = this;
    for (let position = 0; position < reports.length; position += 1) {
      if (predicate(reports[position] as NodeReport, sampledAtMs[position] as number)) return true;
    }
    return false;
  }

  /** Returns a table with only the nodes that satisfy the predicate. */
  filter(predicate: (nodeId: number) => boolean): SortedLoadTable {
    if (this.nodeIds.every((nodeId) => predicate(nodeId))) return this;
    return SortedLoadTable.fromSorted(this.entries(0, this.size).filter(({ nodeId }) => predicate(nodeId)));
  }

  private entries(from: number, to: number): LoadEntry[] {
    return this.reports
      .slice(from, to)
      .map((report, index) => toLoadEntry(report, this.sampledAtMs[from + index] ?? 0));
  }
}

/**
 * Combines a report with its sample time. The fields are copied one by one, in the same order as in
 * `buildSelfEntry`, so that all entries share a V8 hidden class. Once the merge code has seen more than four
 * hidden classes, V8 falls back to looking up each field by name.
 */
export function toLoadEntry(report: NodeReport, sampledAtMs: number): LoadEntry {
  return {
    nodeId: report.nodeId,
    name: report.name,
    bootEpoch: report.bootEpoch,
    seq: report.seq,
    cpus: report.cpus,
    speed: report.speed,
    upperRunnable: report.upperRunnable,
    runnable: report.runnable,
    reserved: report.reserved,
    exportAgeMs: report.exportAgeMs,
    freeMemoryBytes: report.freeMemoryBytes,
    totalMemoryBytes: report.totalMemoryBytes,
    admission: report.admission,
    degraded: report.degraded,
    interactive: report.interactive,
    sampledAtMs,
  };
}
