// The waiting jobs of one home node, in the order in which each user's jobs start. A change costs little even
// with 10,000 jobs, because only the changed user's list is scanned, and never sorted.
import type { Obstacle, QueuedJob } from './types';

/** Bounds the work of one decision. A user's further kinds of jobs wait for the earlier kinds. */
const MAX_KINDS_PER_USER = 64;
/** Bounds the further jobs of a user that are checked only because their `links` differ. */
const MAX_LINKED_PER_USER = 64;

export interface WaitingJob {
  readonly job: QueuedJob;
  /** Equal for jobs that fit on the same nodes, so that only the first of those jobs needs a check. */
  readonly kind: string;
  /** The job's parent and pipes, which matter only for resolving a deadlock. */
  readonly links: string;
  backfillEndMs?: number;
  obstacle?: Obstacle;
  /** Set once every admitted node has refused the job. */
  backoff?: { readonly delayMs: number; readonly untilMs: number; readonly isRejected: boolean };
}

interface UserJobs {
  readonly ordered: WaitingJob[];
  /** Undefined after a change. */
  heads?: WaitingJob[] | undefined;
}

export class WaitingJobs {
  private readonly byPid = new Map<number, WaitingJob>();
  private readonly byUser = new Map<number, UserJobs>();

  get size(): number {
    return this.byPid.size;
  }

  get(pid: number): WaitingJob | undefined {
    return this.byPid.get(pid);
  }

  /** Adds a job, or replaces the job with the same PID. Returns the number of the user's jobs. */
  add(job: QueuedJob): number {
    this.delete(job.pid);
    const { parent, inputPipe, outputPipe, ...needs } = job;
    const kind = JSON.stringify({ ...needs, pid: 0, position: 0 });
    const entry = { job, kind, links: `${parent} ${inputPipe} ${outputPipe}` };
    const ordered = this.byUser.get(job.uid)?.ordered ?? [];
    ordered.splice(indexFor(ordered, entry), 0, entry);
    this.byUser.set(job.uid, { ordered });
    this.byPid.set(job.pid, entry);
    return ordered.length;
  }

  delete(pid: number): void {
    const entry = this.byPid.get(pid);
    if (entry === undefined) return;
    const { uid } = entry.job;
    const ordered = this.byUser.get(uid)?.ordered ?? [];
    ordered.splice(indexFor(ordered, entry), 1);
    if (ordered.length === 0) this.byUser.delete(uid);
    else this.byUser.set(uid, { ordered });
    this.byPid.delete(pid);
  }

  /** Returns the first job of each kind of each user, and some later jobs with other `links`. */
  heads(): WaitingJob[] {
    return [...this.byUser.values()].flatMap((user) => (user.heads ??= findHeads(user.ordered)));
  }
}

/** Orders the jobs of one user. Nested jobs come first, because their parents already hold memory. */
export function compareJobs({ job: left }: WaitingJob, { job: right }: WaitingJob): number {
  return (
    Number(right.parent !== undefined) - Number(left.parent !== undefined) ||
    left.position - right.position ||
    left.pid - right.pid
  );
}

// Returns the number of jobs that come before `entry`.
function indexFor(ordered: readonly WaitingJob[], entry: WaitingJob): number {
  let [low, high] = [0, ordered.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compareJobs(ordered[middle] ?? entry, entry) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

function findHeads(ordered: readonly WaitingJob[]): WaitingJob[] {
  const heads: WaitingJob[] = [];
  const linksByKind = new Map<string, Set<string>>();
  for (const entry of ordered) {
    const links = linksByKind.get(entry.kind);
    const linkedCount = heads.length - linksByKind.size;
    if (links !== undefined && (linkedCount === MAX_LINKED_PER_USER || links.has(entry.links))) continue;
    heads.push(entry);
    linksByKind.set(entry.kind, (links ?? new Set<string>()).add(entry.links));
    if (linksByKind.size === MAX_KINDS_PER_USER) break;
  }
  return heads;
}
