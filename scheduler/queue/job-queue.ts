// The queue behind `krgrun --queue`: decides which waiting job starts next. Every home node has a queue for its
// own jobs, and the nodes' reservations (rules/admission.ts) arbitrate between the queues. The queue does no
// I/O; agent/scheduling/queue/ drives it. See docs/design/queue.md.
import { Capacity, programOf, type ReservedNode } from './capacity';
import { FairShare } from './fair-share';
import { GpuCapacity } from './gpus';
import { MemoryHistory } from './memory-history';
import { OtherHomes } from './other-homes';
import type {
  Admission,
  CpuOffer,
  JobOutcome,
  JobUsage,
  Obstacle,
  QueuedJob,
  QueueNode,
  QueueReport,
  RunningJob,
} from './types';
import { compareJobs, WaitingJobs, type WaitingJob } from './waiting-jobs';

/** Charged at each start, so that users with equal usage alternate when many CPUs become free at once. */
const START_CHARGE_MS = 100;
/** Smaller jobs may overtake a job that lacks memory for this long. After that, a node is emptied for the job. */
const MAX_BACKFILL_MS = 30_000;
/** A user with less than this share of the large job's user's CPU use may still start jobs on that node. */
const LIGHT_USER_SHARE = 0.5;
/** A node's memory can seem too small for this long after an exit, because the reports differ in age. */
const RESERVATION_GRACE_MS = 10_000;
/** After another home has taken a CPU, this home leaves the node alone, so that the other home can reserve it. */
const YIELD_MS = 500;
/** The limit on each list of users in a report. */
const MAX_REPORTED_USERS = 256;
/** A job that uses less of a CPU is only polling. */
const MIN_ACTIVE_SHARE = 0.05;
/** A job counts as growing whenever its peak has risen by this factor. Smaller than the margin of an estimate. */
const SIGNIFICANT_GROWTH = 1.05;
/** A job is measured again after a quarter of its age, because young jobs grow fastest, and at least this often. */
const MAX_MEASUREMENT_INTERVAL_MS = 2000;

/** The delay after a refused placement doubles with each refusal, within these bounds. */
const MIN_BACKOFF_MS = 25;
const MAX_BACKOFF_MS = 4000;
/** A slow refusal delays the job by this multiple of its duration, because no other job starts meanwhile. */
const SLOW_REFUSAL_FACTOR = 20;

/** A node that is being emptied for a waiting job. */
interface Reservation {
  readonly job: QueuedJob;
  readonly node: number;
  readonly sinceMs: number;
  /** When the job last seemed to fit on the empty node. */
  fitsAtMs: number;
  chargedAtMs: number;
}

export class JobQueue {
  readonly otherHomes: OtherHomes;
  private readonly waiting = new WaitingJobs();
  private readonly started = new Map<number, RunningJob>();
  private readonly history = new MemoryHistory();
  private readonly fairShare: FairShare;
  /** By PID, the CPU time that has been charged and the measured peak, until `settle` learns the rest. */
  private readonly measured = new Map<number, Pick<JobUsage, 'cpuMs' | 'peakBytes'>>();
  /**
   * The CPUs that a job has just left (`belowMs` is Infinity), or that another home has offered. Each is tried
   * once, without waiting for its node's next load report.
   */
  private vacancies: CpuOffer[] = [];
  private readonly yieldedUntilMs = new Map<number, number>();
  private reservation: Reservation | undefined;

  /** @param halfLifeMs returns the half-life of a user's past CPU use */
  constructor(halfLifeMs: () => number) {
    this.fairShare = new FairShare(halfLifeMs);
    this.otherHomes = new OtherHomes(halfLifeMs);
  }

  get waitingCount(): number {
    return this.waiting.size;
  }

  /** The running jobs, by PID. */
  get running(): ReadonlyMap<number, Readonly<RunningJob>> {
    return this.started;
  }

  /**
   * Adds a waiting job. Also takes back a job whose start has failed. Returns true if no other job of the user
   * waits, in which case the other homes should get a report.
   */
  submit(job: QueuedJob): boolean {
    this.started.delete(job.pid);
    if (this.reservation?.job.pid === job.pid) this.reservation = undefined;
    return this.waiting.add(job) === 1;
  }

  /** Returns the next job that may start, or undefined if all jobs must wait. The job waits until `start`. */
  next(reported: readonly QueueNode[], now: number): Admission | undefined {
    for (let vacancy; (vacancy = this.vacancies.shift()) !== undefined;) {
      const admission = this.admitTo(vacancy, reported, now);
      // An offered CPU is not passed on, because homes with slightly different figures could pass it forever.
      if (admission !== undefined)
        return vacancy.belowMs < Infinity ? admission : this.withOffer(admission, now);
      // Thousands of jobs can exit at once, and the same vacancy would fail in the same way each time.
      const { node, belowMs } = vacancy;
      this.vacancies = this.vacancies.filter((other) => other.node !== node || other.belowMs !== belowMs);
    }
    const nodes = reported.map((node) =>
      now < (this.yieldedUntilMs.get(node.id) ?? now) ? { ...node, hasFreeCpu: false } : node,
    );
    const admission = this.admit(nodes, Infinity, now);
    // All homes learn of other nodes' free CPUs in the same way, but this home would always win its own CPUs.
    const home = nodes.find(({ isHome }) => isHome === true);
    return admission !== undefined && admission.nodes[0] === home?.id
      ? this.withOffer(admission, now)
      : admission;
  }

  /** Returns whether a job can use another home's offer. If so, `next` returns that job. */
  accept(offer: CpuOffer, reported: readonly QueueNode[], now: number): boolean {
    const isUseful = this.admitTo(offer, reported, now) !== undefined;
    if (isUseful) this.vacancies = [offer, ...this.vacancies].slice(0, reported.length);
    return isUseful;
  }

  /**
   * Lets the other jobs go ahead of a job that no node has accepted. The attempt began at `sinceMs`.
   *
   * @param isRejected false if the nodes only lacked a free CPU. The job then still takes an offered CPU.
   */
  backOff(pid: number, isRejected: boolean, sinceMs: number, now: number): void {
    const waiting = this.waiting.get(pid);
    if (waiting === undefined) return;
    const delayMs = Math.min(MAX_BACKOFF_MS, Math.max(MIN_BACKOFF_MS, 2 * (waiting.backoff?.delayMs ?? 0)));
    const untilMs = now + Math.max(delayMs, SLOW_REFUSAL_FACTOR * (now - sinceMs));
    waiting.backoff = { delayMs, untilMs, isRejected };
  }

  /** Records that another home has accepted the offer of a CPU on `node`. */
  yieldNode(node: number, now: number): void {
    this.yieldedUntilMs.set(node, now + YIELD_MS);
  }

  /** Returns the message for the other homes. */
  report(now: number): QueueReport {
    const usedBytes = new Map<number, number>();
    for (const { node, reportedBytes } of this.started.values())
      usedBytes.set(node, (usedBytes.get(node) ?? 0) + reportedBytes);
    // Includes the jobs whose nodes are unavailable, because a suspected node can be back before the next report.
    const heads = this.orderedHeads(now);
    return {
      usage: this.fairShare.heaviest(MAX_REPORTED_USERS, now),
      waitingUids: [...new Set(heads.map(({ job }) => job.uid))].slice(0, MAX_REPORTED_USERS),
      usedMemory: [...usedBytes].map(([node, bytes]) => ({ node, bytes })),
      reservedNode: this.reservation?.node ?? 0,
      reservedUid: this.reservation?.job.uid ?? 0,
    };
  }

  // Returns the user's decayed CPU time on all homes.
  private usageOf(uid: number, now: number): number {
    return this.fairShare.usageOf(uid, now) + this.otherHomes.usageOf(uid, now);
  }

  private orderedHeads(now: number): WaitingJob[] {
    return this.waiting
      .heads()
      .map((head) => ({ head, usageMs: this.usageOf(head.job.uid, now) }))
      .sort((left, right) => left.usageMs - right.usageMs || compareJobs(left.head, right.head))
      .map(({ head }) => head);
  }

  private withOffer(admission: Admission, now: number): Admission {
    const belowMs = this.usageOf(admission.job.uid, now);
    const homes = this.otherHomes.rivals(belowMs, (uid) => this.usageOf(uid, now), now);
    const [node = 0] = admission.nodes;
    const isExempt = this.reservation?.job.pid === admission.job.pid || admission.job.ignoresCpu === true;
    return homes.length === 0 || isExempt ? admission : { ...admission, offer: { node, belowMs, homes } };
  }

  private admitTo(
    { node, belowMs }: CpuOffer,
    reported: readonly QueueNode[],
    now: number,
  ): Admission | undefined {
    const nodes = reported.map((other) =>
      other.hasFreeCpu === (other.id === node) ? other : { ...other, hasFreeCpu: !other.hasFreeCpu },
    );
    return this.admit(nodes, belowMs, now);
  }

  // Returns the first job that fits, among the jobs of the users whose CPU use is below `belowMs`.
  private admit(nodes: readonly QueueNode[], belowMs: number, now: number): Admission | undefined {
    const reports = this.otherHomes.current(now).map(([, report]) => report);
    const foreignMemory = reports.flatMap(({ usedMemory }) => usedMemory);
    const capacity = new Capacity(nodes, [...this.started.values()], this.history, now, foreignMemory);
    const foreign = reports
      .filter(({ reservedNode }) => reservedNode !== 0)
      .map(({ reservedNode, reservedUid }) => ({ id: reservedNode, spareBytes: 0, uid: reservedUid }));
    const gpus = new GpuCapacity(nodes, this.started.values(), now);
    this.chargeReservation(nodes, now);
    let own = this.checkReservation(capacity, now);
    const isOffer = belowMs < Infinity;
    for (const head of this.orderedHeads(now).filter((waiting) => !isInBackoff(waiting, isOffer, now))) {
      const usageMs = this.usageOf(head.job.uid, now);
      if (usageMs >= belowMs) break;
      const others =
        this.reservation?.job.pid === head.job.pid
          ? foreign.filter(({ id }) => id !== this.reservation?.node)
          : [...foreign, ...own];
      const reserved = others.filter(({ uid }) => usageMs >= LIGHT_USER_SHARE * this.usageOf(uid, now));
      const job = gpus.restrict(head.job);
      const verdict =
        job === undefined ? ({ kind: 'gpus' } as const) : capacity.admit(job, reserved, isOverdue(head, now));
      if ('job' in verdict) return verdict;
      head.obstacle = verdict;
      if (job === undefined || verdict.kind !== 'memory') continue;
      head.backfillEndMs ??= now + MAX_BACKFILL_MS;
      if (now <= head.backfillEndMs || this.reservation !== undefined) continue;
      this.reservation = chooseReservation(capacity, job, head.backfillEndMs, foreign, now);
      own = this.checkReservation(capacity, now);
    }
    return undefined;
  }

  // A CPU that stays free for a job counts as used by the job's user. A user who runs nothing could otherwise keep a
  // node from everybody else, at no cost in fair share.
  private chargeReservation(nodes: readonly QueueNode[], now: number): void {
    if (this.reservation === undefined) return;
    const { job, node, chargedAtMs } = this.reservation;
    if (nodes.some(({ id, hasFreeCpu }) => id === node && hasFreeCpu))
      this.fairShare.charge(job.uid, now - chargedAtMs, now);
    this.reservation.chargedAtMs = now;
  }

  // Ends the reservation if its job no longer fits on the node. Returns the remaining reservation, if any.
  private checkReservation(capacity: Capacity, now: number): (ReservedNode & { uid: number })[] {
    if (this.reservation === undefined) return [];
    const { job, node, sinceMs } = this.reservation;
    const reserved = capacity.reserve(job, node, sinceMs);
    if (reserved !== undefined) this.reservation.fitsAtMs = now;
    else if (now - this.reservation.fitsAtMs > RESERVATION_GRACE_MS) this.reservation = undefined;
    return this.reservation === undefined ? [] : [{ id: node, spareBytes: 0, ...reserved, uid: job.uid }];
  }

  /** Records that a waiting job starts on `node`. */
  start(job: QueuedJob, node: number, now: number): void {
    this.remove(job.pid);
    const usage = { rssBytes: 0, peakBytes: 0, cpuMs: 0 };
    this.started.set(job.pid, {
      job,
      node,
      usage,
      level: { bytes: 0, sinceMs: now },
      plateauMs: 0,
      reportedBytes: 0,
      startedAtMs: now,
      activeAtMs: now,
      measuredAtMs: now,
    });
    this.measured.delete(job.pid);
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
    const usedMs = Math.max(0, usage.cpuMs - run.usage.cpuMs);
    this.fairShare.charge(run.job.uid, usedMs, now);
    run.node = node;
    run.reportedBytes = Math.min(run.usage.rssBytes, usage.rssBytes);
    run.usage = { ...usage, peakBytes: Math.max(run.usage.peakBytes, usage.peakBytes) };
    const { peakBytes } = run.usage;
    if (peakBytes > SIGNIFICANT_GROWTH * run.level.bytes) {
      run.plateauMs = Math.max(run.plateauMs, run.measuredAtMs - run.level.sinceMs);
      run.level = { bytes: peakBytes, sinceMs: now };
    }
    run.measuredAtMs = now;
    this.measured.set(pid, { cpuMs: (this.measured.get(pid)?.cpuMs ?? 0) + usedMs, peakBytes });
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
      this.history.record(programOf(run.job), { plateauMs: run.plateauMs, peakBytes: run.usage.peakBytes });
    if (run !== undefined && this.waiting.size > 0)
      this.vacancies.push({ node: run.node, belowMs: Infinity });
    this.started.delete(pid);
    this.waiting.delete(pid);
    if (this.waiting.size === 0) this.vacancies = [];
    if (this.reservation?.job.pid === pid) this.reservation = undefined;
  }

  /** Learns from a job's final totals what the measurements have missed, which for a short job is everything. */
  settle({ pid, ...outcome }: JobOutcome, now: number): void {
    const { cpuMs = 0, peakBytes = 0 } = this.measured.get(pid) ?? {};
    this.measured.delete(pid);
    this.fairShare.charge(outcome.uid, Math.max(0, outcome.cpuMs - cpuMs), now);
    if (outcome.peakBytes > SIGNIFICANT_GROWTH * peakBytes) this.learnTotals(outcome);
  }

  /** Learns from a job that ended at `endedAtMs`, before this queue existed. Call for the oldest job first. */
  recall(outcome: JobOutcome, endedAtMs: number, now: number): void {
    this.fairShare.charge(outcome.uid, outcome.cpuMs, now, endedAtMs);
    if (outcome.peakBytes > 0) this.learnTotals(outcome);
  }

  // The totals do not show when the job reached its peak.
  private learnTotals({ peakBytes, runMs, ...job }: Omit<JobOutcome, 'pid'>): void {
    this.history.record(programOf(job), { peakBytes, plateauMs: runMs });
  }

  /** Returns what a job waits for: `turn` if earlier jobs come first, and undefined if the job does not wait. */
  obstacleOf(pid: number): Obstacle | { readonly kind: 'turn' } | undefined {
    const waiting = this.waiting.get(pid);
    return waiting && (waiting.obstacle ?? { kind: 'turn' });
  }
}

// Prefers a node that no other home is emptying.
function chooseReservation(
  capacity: Capacity,
  job: QueuedJob,
  sinceMs: number,
  foreign: readonly ReservedNode[],
  now: number,
): Reservation | undefined {
  const nodes = capacity.nodesToReserveFor(job);
  const node = nodes.find((candidate) => foreign.every(({ id }) => id !== candidate)) ?? nodes[0];
  return node === undefined ? undefined : { job, node, sinceMs, fitsAtMs: now, chargedAtMs: now };
}

function isInBackoff({ backoff }: WaitingJob, isOffer: boolean, now: number): boolean {
  return backoff !== undefined && now < backoff.untilMs && (backoff.isRejected || !isOffer);
}

function isOverdue({ backfillEndMs = Infinity }: WaitingJob, now: number): boolean {
  return now > backfillEndMs;
}
