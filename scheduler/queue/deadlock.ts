// Detects that a running job holds memory while it waits for a queued job. For dependencies that krg cannot see,
// the idle job's unused memory becomes available later; see capacity.ts.
import type { QueuedJob, RunningJob } from './types';

/** A job that has hardly used a CPU for this long may be blocked. */
const STALL_MS = 5000;
/** After this much idle time, weaker evidence of a dependency suffices. */
const LONG_STALL_MS = 60_000;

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
  if (haveRelativesStalled(job, own, now)) return true;
  if (!own.some((run) => !isActive(run) && waitsForJob(run.job))) return false;
  const inputs = new Set(own.flatMap((run) => run.job.inputPipe ?? []));
  const outputs = new Set(own.flatMap((run) => run.job.outputPipe ?? []));
  const hasPartner = ({ parent, inputPipe = '', outputPipe = '' }: QueuedJob): boolean =>
    parent !== undefined || outputs.has(inputPipe) || inputs.has(outputPipe);
  return !own.some((run) => isActive(run) && hasPartner(run.job));
}

// True if the job's parent, siblings and possible neighbors in a pipeline have all been idle for long. The job
// that starts becomes such a relative of the next job, so at most one job starts per `LONG_STALL_MS`.
function haveRelativesStalled(job: QueuedJob, own: readonly RunningJob[], now: number): boolean {
  const mayWait = (other: QueuedJob): boolean =>
    other.pid === job.parent || mayFeed(other, job) || mayFeed(job, other);
  const isPeer = (other: QueuedJob): boolean =>
    (job.parent !== undefined && other.parent === job.parent) || (hasPipe(job) && hasPipe(other));
  return (
    own.some((run) => mayWait(run.job)) &&
    own.every((run) => now - run.activeAtMs >= LONG_STALL_MS || !(mayWait(run.job) || isPeer(run.job)))
  );
}

function feeds(writer: QueuedJob, reader: QueuedJob): boolean {
  return writer.outputPipe !== undefined && writer.outputPipe === reader.inputPipe;
}

// Programs outside the queue, such as `cat`, may connect the two pipes. Jobs with the same input or the same
// output run side by side instead.
function mayFeed(writer: QueuedJob, reader: QueuedJob): boolean {
  return (
    writer.outputPipe !== undefined &&
    reader.inputPipe !== undefined &&
    writer.outputPipe !== reader.outputPipe &&
    writer.inputPipe !== reader.inputPipe
  );
}

function hasPipe({ inputPipe, outputPipe }: QueuedJob): boolean {
  return (inputPipe ?? outputPipe) !== undefined;
}
