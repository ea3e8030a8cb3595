// The content of one load gossip message: the sender's own report and the freshest part of the sender's load
// table. The window refers to the table instead of copying it. The agent iterates over the window to encode a
// message, while the simulator merges the table's arrays directly.
import type { LoadEntry, NodeReport, LoadUpdates, WireEntry } from './types';
import { toLoadEntry, type SortedLoadTable } from './sorted-load-table';

/** An immutable view of the load reports to send to a peer. */
export class GossipWindow implements LoadUpdates {
  readonly length: number;

  /**
   * @param otherCount how many of the table's freshest reports the window includes
   * @param sentAtMs the time of sending, on the same clock as the table's sample times
   */
  constructor(
    readonly selfEntry: LoadEntry | undefined,
    readonly loadTable: SortedLoadTable,
    readonly otherCount: number,
    readonly sentAtMs: number,
  ) {
    this.length = otherCount + (selfEntry === undefined ? 0 : 1);
  }

  *[Symbol.iterator](): ArrayIterator<WireEntry> {
    const {
      selfEntry,
      loadTable: { reports, sampledAtMs },
      otherCount,
    } = this;
    if (selfEntry !== undefined) yield this.toWireEntry(selfEntry, selfEntry.sampledAtMs);
    for (let position = 0; position < otherCount; position += 1) {
      const report = reports[position];
      const time = sampledAtMs[position];
      if (report !== undefined && time !== undefined) yield this.toWireEntry(report, time);
    }
  }

  // Avoids object spread: for a spread followed by another field, V8 creates a new hidden class for each
  // object.
  private toWireEntry(report: NodeReport, sampledAtMs: number): WireEntry {
    return Object.assign(toLoadEntry(report, sampledAtMs), { ageMs: this.ageMs(sampledAtMs) });
  }

  /** Returns the age to send for a report that was sampled at `sampledAtMs`. */
  ageMs(sampledAtMs: number): number {
    return Math.max(0, this.sentAtMs - sampledAtMs);
  }
}
