// The board as it is kept: columns in step, freshest first, so that a merge is one pass that seldom looks
// into a report. Boards share their reports.
import type { LoadTable, LoadEntry, NodeReport } from './types';

/** News of the nodes, freshest first. Immutable. */
export class SortedLoadTable implements LoadTable {
  constructor(
    readonly reports: readonly NodeReport[],
    /** Whose each is. */
    readonly nodeIds: readonly number[],
    /** When each was sampled, in ms of this node's clock. */
    readonly sampledAtMs: readonly number[],
    /**
     * No node on the board is faster, so that who looks for a faster one seldom looks through the reports. It
     * may be of a node that has been forgotten: then looking is in vain, and nothing is missed.
     */
    readonly maxSpeed: number,
  ) {}

  /** A board as it is kept, made of one in any other form. */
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

  /** Whether something holds for any news; makes nothing, where the whole board is looked at all the time. */
  some(predicate: (report: NodeReport, sampledAtMs: number) => boolean): boolean {
    const { reports, sampledAtMs } = this;
    for (let position = 0; position < reports.length; position += 1) {
      if (predicate(reports[position] as NodeReport, sampledAtMs[position] as number)) return true;
    }
    return false;
  }

  /** The board without the nodes for which `keeps` says no. */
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
 * A report with its time. Field by field and in the order of `ownEntry`: V8 looks each field up by name once
 * a merge has met reports of more than four hidden classes.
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
