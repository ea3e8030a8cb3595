// Detects that a running job holds memory while it waits for a queued job. For dependencies that krg cannot see,
// the idle job's unused memory becomes available later; see capacity.ts.
import type { QueuedJob, RunningJob } from './types';

/** A job that has hardly used a CPU for this long may be blocked. */
const STALL_MS = 5000;

/**
 * Returns whether `job` must start regardless of memory, because its parent job or the other end of its pipe has
 * stalled. False while a nested job or a pipeline of the same user is active, and so will release memory.
 */
export function mayBeDeadlocked(job: QueuedJob, running: readonly RunningJob[], now: number): boolean {
  const own = running.filter((run) => run.job.uid === job.uid);
  const isActive = ({ activeAtMs }: RunningJob): boolean => now - activeAtMs < STALL_MS;
  // As with the implicit slot of make's jobserver, a parent is entitled to one child.
  const hasSibling = own.some((run) => run.job.parent === job.parent);
  const waitsForJob = (other: QueuedJob): boolean =>
    (other.pid === job.parent && !hasSibling) || feeds(other, job) || feeds(job, other);
  if (!own.some((run) => !isActive(run) && waitsForJob(run.job))) return false;
  const inputs = new Set(own.flatMap((run) => run.job.inputPipe ?? []));
  const outputs = new Set(own.flatMap((run) => run.job.outputPipe ?? []));
  const hasPartner = ({ parent, inputPipe = '', outputPipe = '' }: QueuedJob): boolean =>
    parent !== undefined || outputs.has(inputPipe) || inputs.has(outputPipe);
  return !own.some((run) => isActive(run) && hasPartner(run.job));
}

function feeds(writer: QueuedJob, reader: QueuedJob): boolean {
  return writer.outputPipe !== undefined && writer.outputPipe === reader.inputPipe;
}
