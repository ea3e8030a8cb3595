// Merges one batch of load reports into the scheduler's load table, on behalf of load-table.ts. The result
// has the newest report of each node, and keeps only the freshest reports overall. The code avoids allocation
// because it is a hot path of the simulator.
import { MAX_NODE_ID } from '../../proto/member-status';
import type { NodeReport } from './types';
import { SortedLoadTable } from './sorted-load-table';

/**
 * Maximum number of entries read from one message. No krg node sends this many, and further entries are
 * ignored.
 */
export const MAX_ENTRIES_READ = 1_024;

// All merges share the scratch arrays below, because a simulation runs ten million merges and would otherwise
// allocate arrays for each. `indexByNode[nodeId]` holds `base` plus the index of that node's update. `base`
// grows with every merge, so a value below `base` is left over from an earlier merge, and the array needs
// clearing only when `base` reaches `MAX_BASE`.
const MAX_BASE = 2 ** 31 - 2 * MAX_ENTRIES_READ;
const NO_NODE = -1;
const indexByNode = new Int32Array(MAX_NODE_ID);
const updateIds = new Int32Array(MAX_ENTRIES_READ);
const updateTimes = new Float64Array(MAX_ENTRIES_READ + 1);
const order = new Int32Array(MAX_ENTRIES_READ + 1);
const replaced = new Int32Array(MAX_ENTRIES_READ + 1);
let base = 0;

/** Index of a sentinel that is older than any report and terminates `order`. */
const END = MAX_ENTRIES_READ;
updateTimes[END] = -Infinity;

/**
 * One merge: call `add` for each report, then `finish`. Merges share scratch arrays, so a merge must finish
 * before the next is constructed, even for a different table.
 */
export class TableMerge {
  private readonly updates: NodeReport[];
  private count = 0;
  /** An upper bound on the node speeds in the result. The caller raises the bound for the added reports. */
  maxSpeed: number;

  /** @param maxEntries the maximum number of `add` calls, at most `MAX_ENTRIES_READ` */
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
   * Adds a report, unless this merge already has a newer report of the same node. If the same report arrives
   * by two routes, the earlier sample time wins. Ages do not include network transit time, so each hop makes
   * a report appear slightly fresher than it is.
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

  /** Returns the merged table: the `size` freshest reports that were sampled at or after `oldestMs`. */
  finish(oldestMs: number, size: number): SortedLoadTable {
    const { loadTable } = this;
    const replacedCount = this.resolveDuplicates();
    const addedCount = this.sort();
    const oldest = loadTable.sampledAtMs[loadTable.size - 1] ?? Infinity;
    if (addedCount === 0 && oldest >= oldestMs && loadTable.size <= size) return loadTable;
    return this.buildTable(oldestMs, Math.min(size, loadTable.size - replacedCount + addedCount));
  }

  // For each node that has both a table entry and an update, keeps the newer report. Returns the number of
  // table entries that are replaced.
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

  // Sorts the remaining updates into `order`, freshest first, and returns their count. Messages arrive almost
  // sorted, so insertion sort takes about one pass. Ties are broken by node ID, so that the result does not
  // depend on the order of arrival.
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

  // Merges the sorted updates with the old table. `maxEntries` is the size of the result if no report has
  // expired.
  private buildTable(oldestMs: number, maxEntries: number): SortedLoadTable {
    const { reports: oldReports, nodeIds: oldIds, sampledAtMs: oldTimes } = this.loadTable;
    const { updates } = this;
    // Start from copies of the old arrays and overwrite them, because they usually have the right length
    // already.
    const reports = oldReports.slice();
    const nodeIds = oldIds.slice();
    const times = oldTimes.slice();
    let old = 0;
    let replacedIndex = 0;
    let addedIndex = 0;
    let to = 0;
    for (; to < maxEntries; to += 1) {
      for (; old === replaced[replacedIndex]; replacedIndex += 1) old += 1;
      const next = order[addedIndex] as number;
      const nextTime = updateTimes[next] as number;
      const oldTime = old < oldTimes.length ? (oldTimes[old] as number) : -Infinity;
      if (
        nextTime > oldTime ||
        (nextTime === oldTime && (updateIds[next] as number) < (oldIds[old] as number))
      ) {
        times[to] = nextTime;
        nodeIds[to] = updateIds[next] as number;
        reports[to] = updates[next] as NodeReport;
        addedIndex += 1;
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
