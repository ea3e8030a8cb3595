// Decides when each job (a process tree that krg checkpoints periodically) is due, and which due job is
// checkpointed next. Failed checkpoints are retried with exponential backoff. The functions are pure;
// agent/checkpoint/jobs/jobs.ts calls them on the job's home node.
import { backoffMs } from '../../../scheduler/state/backoff';

const INITIAL_BACKOFF_MS = 60_000;
const MAX_BACKOFF_MS = 6 * 3_600_000;
const BUSY_RETRY_MS = 10_000; // a migration takes seconds

export interface CheckpointSchedule {
  readonly dueMs: number;
  /** Number of consecutive failed checkpoints. */
  readonly failures: number;
}

/** The result of a checkpoint or restart. `busy` means a temporary obstacle, such as a migration. */
export type CheckpointOutcome = 'saved' | 'failed' | 'busy';

/** Returns a job's schedule after a checkpoint attempt that ended at `nowMs`. */
export function scheduleAfter(
  { failures }: Pick<CheckpointSchedule, 'failures'>,
  outcome: CheckpointOutcome,
  nowMs: number,
  intervalMs: number,
): CheckpointSchedule {
  if (outcome === 'saved') return { dueMs: nowMs + intervalMs, failures: 0 };
  if (outcome === 'busy') return { dueMs: nowMs + Math.min(BUSY_RETRY_MS, intervalMs), failures };
  const initialBackoffMs = Math.min(INITIAL_BACKOFF_MS, intervalMs);
  return { dueMs: nowMs + backoffMs(failures + 1, initialBackoffMs, MAX_BACKOFF_MS), failures: failures + 1 };
}

/**
 * Picks the next job to checkpoint or restart among the jobs that are due. The user who has waited longest is
 * served first, however many jobs other users have. Ties go to the most overdue job.
 *
 * @param lastServedByUser for each UID, when the user's last checkpoint or restart ended; Infinity while one
 *   is in progress, which excludes the user's other jobs
 * @returns undefined if no job can be served now
 */
export function pickNextJob<
  Job extends { readonly plan: CheckpointSchedule; readonly record: { readonly uid: number } },
>(jobs: Iterable<Job>, nowMs: number, lastServedByUser: ReadonlyMap<number, number>): Job | undefined {
  const lastServedMs = ({ record }: Job): number => lastServedByUser.get(record.uid) ?? -Infinity;
  let best: Job | undefined;
  for (const job of jobs) {
    if (job.plan.dueMs > nowMs || lastServedMs(job) === Infinity) continue;
    const isBetter =
      best === undefined ||
      lastServedMs(job) < lastServedMs(best) ||
      (lastServedMs(job) === lastServedMs(best) && job.plan.dueMs < best.plan.dueMs);
    if (isBetter) best = job;
  }
  return best;
}
