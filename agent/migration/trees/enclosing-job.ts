// Finds the job to which a process belongs. A job is a process tree with the SURVIVE capability, which krg
// checkpoints periodically and restarts after a failure. A job cannot be checkpointed while some of its
// processes run on another node, so a job's processes never migrate separately.
import { hasCapability } from '../../../proto/capabilities';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import type { CapabilityStore } from './capability-store';

/**
 * Returns the nearest ancestor whose effective capabilities include SURVIVE, or undefined if there is none.
 * The search stops at the first ancestor whose `kind` (such as local or guest) differs from that of
 * `process`.
 */
export function findEnclosingJob(
  table: Pick<ProcessTable, 'byOuterPid'>,
  capabilities: Pick<CapabilityStore, 'sets'>,
  process: NodeProcess,
): NodeProcess | undefined {
  const seen = new Set([process.outerPid]); // PID reuse during the scan can put a cycle into the table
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
