// Detects that a running job may be holding memory while it waits for a queued job.
import type { QueuedJob, RunningJob } from './types';

/** A job that has hardly used a CPU for this long may be blocked. */
const STALL_MS = 5000;

/**
 * Returns whether `job` must start regardless of memory, because its parent job or the other end of its pipeline has
 * stalled. False while another nested or piped job of the user is active, because that job will release memory.
 */
export function mayBeDeadlocked(job: QueuedJob, running: readonly RunningJob[], now: number): boolean {
  if (!isDependent(job)) return false;
  const own = running.filter((run) => run.job.uid === job.uid);
  const isActive = ({ activeAtMs }: RunningJob): boolean => now - activeAtMs < STALL_MS;
  if (own.some((run) => isActive(run) && isDependent(run.job))) return false;
  // As with the implicit slot of make's jobserver, a parent is entitled to one child.
  const hasSibling = own.some((run) => run.job.parent === job.parent);
  const waitsForJob = (other: QueuedJob): boolean =>
    (other.pid === job.parent && !hasSibling) || mayFeed(other, job) || mayFeed(job, other);
  return own.some((run) => !isActive(run) && waitsForJob(run.job));
}

function isDependent({ parent, inputPipe, outputPipe }: QueuedJob): boolean {
  return (parent ?? inputPipe ?? outputPipe) !== undefined;
}

// Other programs may stand between two jobs of a pipeline. Jobs with a common input or output run side by side.
function mayFeed(writer: QueuedJob, reader: QueuedJob): boolean {
  return (
    writer.outputPipe !== undefined &&
    reader.inputPipe !== undefined &&
    writer.outputPipe !== reader.outputPipe &&
    writer.inputPipe !== reader.inputPipe
  );
}
