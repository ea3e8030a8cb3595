// What one node tells a peer: its own report and the freshest part of its board, which is named and not
// copied. Who puts it on a wire reads entries; the simulator merges its columns as they are.
import type { BoardEntry, NodeReport, News, WireEntry } from './news';
import { entryOf, type NewsBoard } from './news-board';

/** News for a peer. Immutable, as what it names is. */
export class Window implements News {
  readonly length: number;

  /**
   * `others`: how many of the freshest on the board are told; `sentAtMs`: when, on the clock of the board.
   */
  constructor(
    readonly own: BoardEntry | undefined,
    readonly board: NewsBoard,
    readonly others: number,
    readonly sentAtMs: number,
  ) {
    this.length = others + (own === undefined ? 0 : 1);
  }

  *[Symbol.iterator](): ArrayIterator<WireEntry> {
    const {
      own,
      board: { reports, sampledAtMs },
      others,
    } = this;
    if (own !== undefined) yield this.told(own, own.sampledAtMs);
    for (let position = 0; position < others; position += 1) {
      const report = reports[position];
      const time = sampledAtMs[position];
      if (report !== undefined && time !== undefined) yield this.told(report, time);
    }
  }

  // No spread: with a field behind it V8 makes a hidden class for each.
  private told(report: NodeReport, sampledAtMs: number): WireEntry {
    return Object.assign(entryOf(report, sampledAtMs), { ageMs: this.ageMs(sampledAtMs) });
  }

  /** The age told of what was sampled then, in ms. */
  ageMs(sampledAtMs: number): number {
    return Math.max(0, this.sentAtMs - sampledAtMs);
  }
}
