// When each job of a node is saved next. What could not be saved is tried later and later. Pure.
import { backoffMs } from '../../../scheduler/state/backoff';

const INITIAL_BACKOFF_MS = 60_000;
const MAX_BACKOFF_MS = 6 * 3_600_000;
const BUSY_RETRY_MS = 10_000; // a move takes seconds

export interface CheckpointSchedule {
  readonly dueMs: number;
  /** How often in a row it could not be saved. */
  readonly failures: number;
}

/** What became of a save. `busy`: the program was being moved. */
export type CheckpointOutcome = 'saved' | 'failed' | 'busy';

/** The plan after a save, which ended at `now`. */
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
 * Whichever is next; undefined: none is. `served`: by user, when a job of his was saved last, Infinity while one is: who
 * has waited longest is next, however many jobs others have, and then what has been due for longest.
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
