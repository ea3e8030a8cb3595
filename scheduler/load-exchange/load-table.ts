// The bulletin board: the newest report that this node has of every other, as MOSIX's windowed gossip keeps
// it.
import { MAX_NODE_ID } from '../../proto/member-status';
import { MAX_ENTRIES_READ, TableMerge } from './merge';
import { toLoadEntry, SortedLoadTable } from './sorted-load-table';
import { GossipWindow } from './window';
import type { GossipConfig } from '../config/config';
import type { LoadTable, LoadUpdates, NodeReport, LoadEntry, WireEntry } from './types';

/**
 * The board after a message. Per node the newest report by (bootEpoch, seq) stays, so that merging in any
 * order, or twice, gives the same board. News about ourselves is not kept, for we know better.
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

// Nothing in it came from a wire without having been looked at.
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

/** What to tell a peer: our own report first, then the freshest others, at most `windowSize` in all. */
export function selectEntries(
  loadTable: LoadTable,
  selfEntry: LoadEntry | undefined,
  now: number,
  config: GossipConfig,
): LoadUpdates {
  const sorted = SortedLoadTable.of(loadTable);
  let otherCount = Math.max(0, Math.min(sorted.size, config.windowSize - (selfEntry === undefined ? 0 : 1)));
  // The freshest are first, so that what is too old is at the end.
  while (otherCount > 0 && now - (sorted.sampledAtMs[otherCount - 1] as number) > config.entryTtlMs)
    otherCount -= 1;
  return new GossipWindow(selfEntry, sorted, otherCount, now);
}

/** The board without the nodes that are not in `members`: who left the cluster is no longer talked about. */
export function withoutNonMembers(
  loadTable: LoadTable,
  members: Pick<ReadonlyMap<number, unknown>, 'has'>,
): LoadTable {
  return SortedLoadTable.of(loadTable).filter((nodeId) => members.has(nodeId));
}

// A report that would poison arithmetic is dropped here, once, instead of being guarded against everywhere.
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
