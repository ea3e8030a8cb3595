// Operations on the load table, in which each node's scheduler keeps the newest load report of other nodes.
// The table is filled by gossip, and corresponds to the bulletin board of MOSIX's windowed gossip. See
// docs/design/scheduler.md.
import { MAX_NODE_ID } from '../../proto/member-status';
import { MAX_ENTRIES_READ, TableMerge } from './merge';
import { toLoadEntry, SortedLoadTable } from './sorted-load-table';
import { GossipWindow } from './window';
import type { GossipConfig } from '../config/config';
import type { LoadTable, LoadUpdates, NodeReport, LoadEntry, WireEntry } from './types';

/**
 * Merges the reports of a gossip message into the table. For each node, the report with the highest
 * (bootEpoch, seq) wins, so merging is commutative and idempotent. Reports about this node are ignored,
 * because local samples are more accurate.
 */
export function mergeLoadTable(
  loadTable: LoadTable,
  updates: LoadUpdates,
  selfId: number,
  now: number,
  config: GossipConfig,
): LoadTable {
  const merge = new TableMerge(SortedLoadTable.of(loadTable), Math.min(updates.length, MAX_ENTRIES_READ));
  if (updates instanceof GossipWindow) mergeWindow(merge, updates, selfId, now);
  else mergeEntries(merge, updates, selfId, now);
  return merge.finish(now - config.entryTtlMs, config.tableSize);
}

// A `GossipWindow` is a view of the sender's table, which simulated nodes pass without encoding. A window
// needs no validation, because its entries were validated when they entered the sender's table.
function mergeWindow(merge: TableMerge, window: GossipWindow, selfId: number, now: number): void {
  const {
    selfEntry,
    otherCount,
    loadTable: { reports, nodeIds, sampledAtMs, maxSpeed },
  } = window;
  merge.maxSpeed = Math.max(merge.maxSpeed, maxSpeed, selfEntry?.speed ?? 0);
  if (selfEntry !== undefined && selfEntry.nodeId !== selfId)
    merge.add(selfEntry, selfEntry.nodeId, now - window.ageMs(selfEntry.sampledAtMs));
  for (let position = 0; position < otherCount; position += 1) {
    const nodeId = nodeIds[position] as number;
    if (nodeId !== selfId)
      merge.add(reports[position] as NodeReport, nodeId, now - window.ageMs(sampledAtMs[position] as number));
  }
}

function mergeEntries(merge: TableMerge, entries: LoadUpdates, selfId: number, now: number): void {
  let readCount = 0;
  for (const entry of entries) {
    if (readCount === MAX_ENTRIES_READ) return;
    readCount += 1;
    if (entry.nodeId === selfId || !isValidEntry(entry)) continue;
    merge.maxSpeed = Math.max(merge.maxSpeed, entry.speed);
    const sampledAtMs = now - entry.ageMs;
    merge.add(toLoadEntry(entry, sampledAtMs), entry.nodeId, sampledAtMs);
  }
}

/**
 * Selects the reports for a gossip message: this node's report, then the freshest other reports, at most
 * `windowSize` in total.
 */
export function selectEntries(
  loadTable: LoadTable,
  selfEntry: LoadEntry | undefined,
  now: number,
  config: GossipConfig,
): LoadUpdates {
  const sorted = SortedLoadTable.of(loadTable);
  let otherCount = Math.max(0, Math.min(sorted.size, config.windowSize - (selfEntry === undefined ? 0 : 1)));
  // The table is sorted freshest first, so expired reports are at the end.
  while (otherCount > 0 && now - (sorted.sampledAtMs[otherCount - 1] as number) > config.entryTtlMs)
    otherCount -= 1;
  return new GossipWindow(selfEntry, sorted, otherCount, now);
}

/**
 * Removes the reports of nodes that are not in `members`, so that nodes that left the cluster are no longer
 * gossiped.
 */
export function withoutNonMembers(
  loadTable: LoadTable,
  members: Pick<ReadonlyMap<number, unknown>, 'has'>,
): LoadTable {
  return SortedLoadTable.of(loadTable).filter((nodeId) => members.has(nodeId));
}

// Rejects reports with NaN, infinite or out-of-range numbers once, on receipt, so that later arithmetic needs
// no guards.
function isValidEntry(entry: WireEntry): boolean {
  return (
    Number.isInteger(entry.nodeId) &&
    entry.nodeId < MAX_NODE_ID &&
    isFiniteNonNegative(entry.nodeId) &&
    isFiniteNonNegative(entry.ageMs) &&
    isFiniteNonNegative(entry.bootEpoch) &&
    isFiniteNonNegative(entry.seq) &&
    isFiniteNonNegative(entry.upperRunnable) &&
    hasValidAmounts(entry) &&
    entry.cpus > 0 &&
    entry.speed > 0
  );
}

function hasValidAmounts({
  runnable,
  reserved,
  exportAgeMs,
  freeMemoryBytes,
  totalMemoryBytes,
  cpus,
  speed,
}: NodeReport): boolean {
  return (
    isFiniteNonNegative(runnable) &&
    isFiniteNonNegative(reserved) &&
    isFiniteNonNegative(exportAgeMs) &&
    isFiniteNonNegative(freeMemoryBytes) &&
    isFiniteNonNegative(totalMemoryBytes) &&
    isFiniteNonNegative(cpus) &&
    isFiniteNonNegative(speed)
  );
}

function isFiniteNonNegative(value: number): boolean {
  return value >= 0 && value < Infinity;
}
