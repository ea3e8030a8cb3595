// The queue behind `krgrun --queue`: decides which waiting job starts next. Every home node has a queue for its
// own jobs, and the nodes' reservations (rules/admission.ts) arbitrate between the queues. The queue does no
// I/O; agent/scheduling/queue/ drives it. See docs/design/queue.md.
import { Capacity, programOf, type ReservedNode } from './capacity';
import { FairShare } from './fair-share';
import { GpuCapacity } from './gpus';
import { MemoryHistory } from './memory-history';
import type { Admission, JobUsage, Obstacle, QueuedJob, QueueNode, RunningJob } from './types';

/** Charged at each start, so that users with equal usage alternate when many CPUs become free at once. */
const START_CHARGE_MS = 100;
/** Smaller jobs may overtake a job that lacks memory for this long. After that, a node is emptied for the job. */
const MAX_BACKFILL_MS = 30_000;
/** Bounds the work of one decision. A user's further kinds of jobs wait for the earlier kinds. */
const MAX_KINDS_PER_USER = 64;
/** A job that uses less of a CPU is only polling. */
const MIN_ACTIVE_SHARE = 0.05;
/** A job is measured again after a quarter of its age, because young jobs grow fastest, and at least this often. */
const MAX_MEASUREMENT_INTERVAL_MS = 2000;

interface WaitingJob {
  readonly job: QueuedJob;
  /** Equal for jobs that fit on the same nodes, so that only the first of those jobs needs a check. */
  readonly kind: string;
  backfillEndMs?: number;
  obstacle?: Obstacle;
}

export class JobQueue {
  private readonly waiting = new Map<number, WaitingJob>();
  private readonly started = new Map<number, RunningJob>();
  private readonly history = new MemoryHistory();
  private readonly fairShare: FairShare;
  /** The first waiting jobs of each user. Undefined after a change. */
  private heads: WaitingJob[] | undefined;
  /** The nodes on which a job has just exited. Each is tried once without waiting for its next load report. */
  private readonly vacatedNodes: number[] = [];

  /** @param halfLifeMs returns the half-life of a user's past CPU use */
  constructor(halfLifeMs: () => number) {
    this.fairShare = new FairShare(halfLifeMs);
  }

  get waitingCount(): number {
    return this.waiting.size;
  }

  /** The running jobs, by PID. */
  get running(): ReadonlyMap<number, Readonly<RunningJob>> {
    return this.started;
  }

  /** Adds a waiting job. Also takes back a job whose start has failed. */
  submit(job: QueuedJob): void {
    this.started.delete(job.pid);
    this.waiting.set(job.pid, {
      job,
      kind: JSON.stringify({ ...job, pid: 0, position: 0 }),
    });
    this.heads = undefined;
  }

  /** Returns the next job that may start, or undefined if all jobs must wait. The job waits until `start`. */
  next(reported: readonly QueueNode[], now: number): Admission | undefined {
    const vacated = this.vacatedNodes.shift();
    const nodes = reported.map((node) => (node.id === vacated ? { ...node, hasFreeCpu: true } : node));
    const capacity = new Capacity(nodes, [...this.started.values()], this.history, now);
    const gpus = new GpuCapacity(nodes, this.started.values(), now);
    const usageOf = ({ job }: WaitingJob): number => this.fairShare.usageOf(job.uid, now);
    let reservedNode: ReservedNode | undefined;
    this.heads ??= findHeads(this.waiting.values());
    for (const head of [...this.heads].sort((left, right) => usageOf(left) - usageOf(right))) {
      const job = gpus.restrict(head.job);
      const verdict =
        job === undefined
          ? ({ kind: 'gpus' } as const)
          : capacity.admit(job, reservedNode, isOverdue(head, now));
      if ('job' in verdict) return verdict;
      head.obstacle = verdict;
      if (verdict.kind !== 'memory') continue;
      head.backfillEndMs ??= now + MAX_BACKFILL_MS;
      if (now > head.backfillEndMs)
        reservedNode ??= capacity.nodeToReserveFor(job ?? head.job, head.backfillEndMs);
    }
    return undefined;
  }

  /** Records that a waiting job starts on `node`. */
  start(job: QueuedJob, node: number, now: number): void {
    this.remove(job.pid);
    const usage = { rssBytes: 0, peakBytes: 0, cpuMs: 0 };
    this.started.set(job.pid, {
      job,
      node,
      usage,
      reportedBytes: 0,
      startedAtMs: now,
      activeAtMs: now,
      measuredAtMs: now,
    });
    this.fairShare.charge(job.uid, START_CHARGE_MS, now);
  }

  /** Returns the PIDs of the running jobs that should be measured now. */
  dueForMeasurement(now: number): number[] {
    const isDue = ({ startedAtMs, measuredAtMs }: RunningJob): boolean =>
      now - measuredAtMs >= Math.min(MAX_MEASUREMENT_INTERVAL_MS, (now - startedAtMs) / 4);
    return [...this.started.values()].filter(isDue).map(({ job }) => job.pid);
  }

  /** Records a measurement of a running job, which may have migrated to `node`. */
  observe(pid: number, node: number, usage: JobUsage, now: number): void {
    const run = this.started.get(pid);
    if (run === undefined) return;
    if (Math.abs(usage.cpuMs - run.usage.cpuMs) > MIN_ACTIVE_SHARE * (now - run.measuredAtMs))
      run.activeAtMs = now;
    this.fairShare.charge(run.job.uid, Math.max(0, usage.cpuMs - run.usage.cpuMs), now);
    run.node = node;
    run.measuredAtMs = now;
    run.reportedBytes = Math.min(run.usage.rssBytes, usage.rssBytes);
    run.usage = { ...usage, peakBytes: Math.max(run.usage.peakBytes, usage.peakBytes) };
  }

  /** Charges the user of a job that has not used its turn for the time in which a CPU was reserved. */
  chargeMissedTurn(pid: number, now: number): void {
    const run = this.started.get(pid);
    if (run !== undefined) this.fairShare.charge(run.job.uid, now - run.startedAtMs, now);
  }

  /** Removes a job that has exited, and learns from its peak if the job was ever measured. */
  remove(pid: number): void {
    const run = this.started.get(pid);
    if (run !== undefined && run.usage.peakBytes > 0)
      this.history.record(programOf(run.job), run.usage.peakBytes);
    if (run !== undefined && this.waiting.size > 0) this.vacatedNodes.push(run.node);
    this.started.delete(pid);
    if (this.waiting.delete(pid)) this.heads = undefined;
  }

  /** Returns what a job waits for: `turn` if earlier jobs come first, and undefined if the job does not wait. */
  obstacleOf(pid: number): Obstacle | { readonly kind: 'turn' } | undefined {
    const waiting = this.waiting.get(pid);
    return waiting && (waiting.obstacle ?? { kind: 'turn' });
  }
}

function isOverdue({ backfillEndMs = Infinity }: WaitingJob, now: number): boolean {
  return now > backfillEndMs;
}

// Nested jobs come first, because their parents already hold memory.
function compareJobs({ job: left }: WaitingJob, { job: right }: WaitingJob): number {
  return (
    Number(right.parent !== undefined) - Number(left.parent !== undefined) ||
    left.position - right.position ||
    left.pid - right.pid
  );
}

// Returns the first job of each kind, in order.
function findHeads(waiting: Iterable<WaitingJob>): WaitingJob[] {
  const firstByKind = new Map<string, WaitingJob>();
  for (const entry of waiting) {
    const first = firstByKind.get(entry.kind);
    if (first === undefined || compareJobs(entry, first) < 0) firstByKind.set(entry.kind, entry);
  }
  const countByUser = new Map<number, number>();
  return [...firstByKind.values()].sort(compareJobs).filter(({ job: { uid } }) => {
    const count = countByUser.get(uid) ?? 0;
    countByUser.set(uid, count + 1);
    return count < MAX_KINDS_PER_USER;
  });
}
