// What one node tells a peer: its own report and the freshest part of its board, which is named and not
// copied. Who puts it on a wire reads entries; the simulator merges its columns as they are.
import type { LoadEntry, NodeReport, LoadUpdates, WireEntry } from './types';
import { toLoadEntry, type SortedLoadTable } from './sorted-load-table';

/** News for a peer. Immutable, as what it names is. */
export class GossipWindow implements LoadUpdates {
  readonly length: number;

  /**
   * `others`: how many of the freshest on the board are told; `sentAtMs`: when, on the clock of the board.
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

  // No spread: with a field behind it V8 makes a hidden class for each.
  private toWireEntry(report: NodeReport, sampledAtMs: number): WireEntry {
    return Object.assign(toLoadEntry(report, sampledAtMs), { ageMs: this.ageMs(sampledAtMs) });
  }

  /** The age told of what was sampled then, in ms. */
  ageMs(sampledAtMs: number): number {
    return Math.max(0, this.sentAtMs - sampledAtMs);
  }
}
