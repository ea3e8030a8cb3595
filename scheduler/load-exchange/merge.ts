// One merge of news into a board: per node the newest report, of all nodes the freshest.
import { MAX_NODE_ID } from '../../proto/member-status';
import type { NodeReport } from './types';
import { SortedLoadTable } from './sorted-load-table';

/** More entries than any peer of ours sends; the rest of a longer message is not read. */
export const MAX_ENTRIES_READ = 1_024;

// Where the news of each node is: `base` of this merge plus its index; what is below `base` is of a merge
// before. All merges share these columns: ten million of a simulation would make and drop as many.
const MAX_BASE = 2 ** 31 - 2 * MAX_ENTRIES_READ;
const NO_NODE = -1;
const indexByNode = new Int32Array(MAX_NODE_ID);
const updateIds = new Int32Array(MAX_ENTRIES_READ);
const updateTimes = new Float64Array(MAX_ENTRIES_READ + 1);
const order = new Int32Array(MAX_ENTRIES_READ + 1);
const replaced = new Int32Array(MAX_ENTRIES_READ + 1);
let base = 0;

/** What is older than any news: it ends the columns. */
const END = MAX_ENTRIES_READ;
updateTimes[END] = -Infinity;

/** It must end before the next begins, on whichever board. */
export class TableMerge {
  private readonly updates: NodeReport[];
  private count = 0;
  /** Of the nodes on the board and in the news. */
  maxSpeed: number;

  /** At most `most` entries are to be looked at, of `MAX_ENTRIES_READ` at most. */
  constructor(
    private readonly loadTable: SortedLoadTable,
    maxEntries: number,
  ) {
    this.updates = new Array<NodeReport>(maxEntries);
    this.maxSpeed = loadTable.maxSpeed;
    if (base >= MAX_BASE) {
      indexByNode.fill(0);
      base = 0;
    }
    base += MAX_ENTRIES_READ;
  }

  /**
   * Takes in a report if it is newer than what was told before. The same report heard by two ways was sampled
   * at the earlier of the two times: every hop adds the time it was under way, which no age counts.
   */
  add(report: NodeReport, nodeId: number, sampledAtMs: number): void {
    let index = (indexByNode[nodeId] as number) - base;
    if (index < 0) {
      index = this.count;
      this.count += 1;
    } else if (!isNewer(report, sampledAtMs, this.updates[index] as NodeReport, updateTimes[index] as number))
      return;
    this.updates[index] = report;
    updateIds[index] = nodeId;
    updateTimes[index] = sampledAtMs;
    indexByNode[nodeId] = base + index;
  }

  /** The board with the news: the `size` freshest that were sampled at `oldestMs` or later. */
  finish(oldestMs: number, size: number): SortedLoadTable {
    const { loadTable } = this;
    const replacedCount = this.resolveDuplicates();
    const addedCount = this.sort();
    const oldest = loadTable.sampledAtMs[loadTable.size - 1] ?? Infinity;
    if (addedCount === 0 && oldest >= oldestMs && loadTable.size <= size) return loadTable;
    return this.buildTable(oldestMs, Math.min(size, loadTable.size - replacedCount + addedCount));
  }

  // Of a node that is on the board and in the news the newer report stays. Returned is how many on the board
  // are replaced.
  private resolveDuplicates(): number {
    const { nodeIds, reports, sampledAtMs } = this.loadTable;
    let replacedCount = 0;
    for (let position = 0; position < nodeIds.length; position += 1) {
      const index = (indexByNode[nodeIds[position] as number] as number) - base;
      if (index < 0) continue;
      if (
        isNewer(
          this.updates[index] as NodeReport,
          updateTimes[index] as number,
          reports[position] as NodeReport,
          sampledAtMs[position] as number,
        )
      ) {
        replaced[replacedCount] = position;
        replacedCount += 1;
      } else updateIds[index] = NO_NODE;
    }
    replaced[replacedCount] = -1;
    return replacedCount;
  }

  // A window arrives freshest first, or nearly so: sorting by insertion is one pass. Ties by id, so that the
  // order never depends on who told us first.
  private sort(): number {
    let addedCount = 0;
    for (let index = 0; index < this.count; index += 1) {
      if (updateIds[index] === NO_NODE) continue;
      let at = addedCount;
      for (; at > 0 && comesBefore(index, order[at - 1] as number); at -= 1)
        order[at] = order[at - 1] as number;
      order[at] = index;
      addedCount += 1;
    }
    order[addedCount] = END;
    return addedCount;
  }

  // `most`: as many as there are, if none is too old.
  private buildTable(oldestMs: number, maxEntries: number): SortedLoadTable {
    const { reports: oldReports, nodeIds: oldIds, sampledAtMs: oldTimes } = this.loadTable;
    const { updates } = this;
    // Copies that are written over: they have the right length already.
    const reports = oldReports.slice();
    const nodeIds = oldIds.slice();
    const times = oldTimes.slice();
    let old = 0;
    let replacedCount = 0;
    let addedCount = 0;
    let to = 0;
    for (; to < maxEntries; to += 1) {
      for (; old === replaced[replacedCount]; replacedCount += 1) old += 1;
      const next = order[addedCount] as number;
      const nextTime = updateTimes[next] as number;
      const oldTime = old < oldTimes.length ? (oldTimes[old] as number) : -Infinity;
      if (
        nextTime > oldTime ||
        (nextTime === oldTime && (updateIds[next] as number) < (oldIds[old] as number))
      ) {
        times[to] = nextTime;
        nodeIds[to] = updateIds[next] as number;
        reports[to] = updates[next] as NodeReport;
        addedCount += 1;
      } else {
        times[to] = oldTime;
        nodeIds[to] = oldIds[old] as number;
        reports[to] = oldReports[old] as NodeReport;
        old += 1;
      }
    }
    while (to > 0 && (times[to - 1] as number) < oldestMs) to -= 1;
    if (to < times.length) times.length = nodeIds.length = reports.length = to;
    return new SortedLoadTable(reports, nodeIds, times, this.maxSpeed);
  }
}

function isNewer(
  report: NodeReport,
  sampledAtMs: number,
  existing: NodeReport,
  existingAtMs: number,
): boolean {
  if (existing === report) return sampledAtMs < existingAtMs;
  return (
    (report.bootEpoch - existing.bootEpoch || report.seq - existing.seq || existingAtMs - sampledAtMs) > 0
  );
}

function comesBefore(left: number, right: number): boolean {
  const difference = (updateTimes[left] as number) - (updateTimes[right] as number);
  return difference > 0 || (difference === 0 && (updateIds[left] as number) < (updateIds[right] as number));
}
