// Finds the job to which a process belongs. A job is a process tree with the SURVIVE capability, which krg
// checkpoints periodically and restarts after a failure. A job cannot be checkpointed while some of its
// processes run on another node, so a job's processes never migrate separately.
import { hasCapability } from '../../../proto/capabilities';
import { createAncestorSearch, type AncestorSearch } from '../../platform/linux/ancestor-search';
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
  return createJobSearch(table, capabilities)(process);
}

/** Returns a `findEnclosingJob` for many processes, which reads each ancestor's capabilities only once. */
export function createJobSearch(
  table: Pick<ProcessTable, 'byOuterPid'>,
  capabilities: Pick<CapabilityStore, 'sets'>,
): AncestorSearch {
  return createAncestorSearch(
    table,
    (ancestor) => hasCapability(capabilities.sets(ancestor).effective, 'SURVIVE'),
    (child, parent) => child.kind === parent.kind,
  );
}
