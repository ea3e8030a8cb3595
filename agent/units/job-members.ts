// A job is saved as one with all that it has started, which it cannot be while some of that runs on another node. So nothing
// of it is sent away by itself.
import { hasCapability } from '../../proto/capabilities';
import type { NodeProcess, ProcessTable } from '../linux/process-table';
import type { CapabilityStore } from './capability-store';

/** The nearest process above this one that has SURVIVE in force, as the table has them; undefined: none. */
export function jobAbove(
  table: Pick<ProcessTable, 'byHostPid'>,
  capabilities: Pick<CapabilityStore, 'sets'>,
  process: NodeProcess,
): NodeProcess | undefined {
  const seen = new Set([process.hostPid]); // a table that is read while PIDs are given out again may have a circle
  for (
    let at = table.byHostPid(process.parentHostPid);
    at !== undefined;
    at = table.byHostPid(at.parentHostPid)
  ) {
    if (at.place !== process.place || seen.has(at.hostPid)) return undefined;
    if (hasCapability(capabilities.sets(at).effective, 'SURVIVE')) return at;
    seen.add(at.hostPid);
  }
  return undefined;
}
