// A job is saved as one with all that it has started, which it cannot be while some of that runs on another node. So nothing
// of it is sent away by itself.
import { hasCapability } from '../../../proto/capabilities';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import type { CapabilityStore } from './capability-store';

/** The nearest process above this one that has SURVIVE in force, as the table has them; undefined: none. */
export function findEnclosingJob(
  table: Pick<ProcessTable, 'byOuterPid'>,
  capabilities: Pick<CapabilityStore, 'sets'>,
  process: NodeProcess,
): NodeProcess | undefined {
  const seen = new Set([process.outerPid]); // a table that is read while PIDs are given out again may have a circle
  for (
    let ancestor = table.byOuterPid(process.parentOuterPid);
    ancestor !== undefined;
    ancestor = table.byOuterPid(ancestor.parentOuterPid)
  ) {
    if (ancestor.kind !== process.kind || seen.has(ancestor.outerPid)) return undefined;
    if (hasCapability(capabilities.sets(ancestor).effective, 'SURVIVE')) return ancestor;
    seen.add(ancestor.outerPid);
  }
  return undefined;
}
