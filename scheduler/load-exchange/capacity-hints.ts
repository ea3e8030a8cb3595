// What a node tells besides its answer when it is asked for room: its present load, and nodes that it thinks
// have room. Whoever was refused need not guess where to ask next.
import type { LoadTable, LoadEntry, NodeReport, WireEntry } from './types';
import { SortedLoadTable } from './sorted-load-table';
import type { PolicyConfig } from '../config/config';

/**
 * So many nodes with room are named, the last heard of: a few tries are made for a birth or a move, and more
 * bytes buy nothing.
 */
const MAX_HINTS = 4;

/**
 * This node's report and the freshest of nodes on which one more task would find a CPU, `asker` left out;
 * `now` in ms.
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
