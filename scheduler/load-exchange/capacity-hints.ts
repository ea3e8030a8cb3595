// Builds the hints that a node attaches to its reply to a reservation request: the node's own load report,
// and reports of other nodes with a free CPU. A refused requester then knows which node to try next.
import type { LoadTable, LoadEntry, NodeReport, WireEntry } from './types';
import { SortedLoadTable } from './sorted-load-table';
import type { PolicyConfig } from '../config/config';

/**
 * Maximum number of other nodes in the hints. A placement or migration tries only a few nodes, so more hints
 * would waste bytes.
 */
const MAX_HINTS = 4;

/**
 * Returns this node's report, followed by the freshest reports of nodes that have a free CPU. The requester's
 * own report is excluded. `now` is in ms.
 */
export function capacityHints(
  loadTable: LoadTable,
  selfEntry: LoadEntry,
  requester: number,
  now: number,
  config: PolicyConfig,
): readonly WireEntry[] {
  const hints: WireEntry[] = [{ ...selfEntry, ageMs: Math.max(0, now - selfEntry.sampledAtMs) }];
  const { reports, sampledAtMs } = SortedLoadTable.of(loadTable);
  for (let position = 0; position < reports.length && hints.length <= MAX_HINTS; position += 1) {
    const report = reports[position] as NodeReport;
    const ageMs = now - (sampledAtMs[position] ?? -Infinity);
    if (ageMs > config.maxReportAgeMs) break;
    if (report.nodeId !== requester && hasFreeCpu(report, config))
      hints.push({ ...report, ageMs: Math.max(0, ageMs) });
  }
  return hints;
}

function hasFreeCpu({ runnable, reserved, cpus, admission }: NodeReport, config: PolicyConfig): boolean {
  return admission === 'open' && runnable + reserved + 1 <= cpus + config.noiseRunnable;
}
