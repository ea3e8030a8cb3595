// What a home node's queue knows about the other queues. Home nodes with waiting jobs exchange reports, from
// which each home derives the same cluster-wide order of users. See docs/design/queue.md.
import { FairShare } from './fair-share';
import type { QueueReport } from './types';

/** Bounds the calls of one round. With more homes, the homes take turns. */
const MAX_PARTNERS = 8;
/** All of a report except the CPU use expires. In this time, a home reaches every node of the largest cluster. */
const REPORT_TTL_MS = 40_000;

interface ReceivedReport extends QueueReport {
  readonly atMs: number;
}

export class OtherHomes {
  private readonly reports = new Map<number, ReceivedReport>();
  private readonly askedAtMs = new Map<number, number>();
  /** The sum of the CPU use in `reports`. */
  private readonly usage: FairShare;

  constructor(halfLifeMs: () => number) {
    this.usage = new FairShare(halfLifeMs);
  }

  /** Returns the user's decayed CPU time on the other homes, in milliseconds. */
  usageOf(uid: number, now: number): number {
    return this.usage.usageOf(uid, now);
  }

  /** Replaces a home's report. */
  receive(home: number, report: QueueReport, now: number): void {
    const previous = this.reports.get(home);
    for (const { uid, cpuMs } of previous?.usage ?? []) this.usage.charge(uid, -cpuMs, now, previous?.atMs);
    for (const { uid, cpuMs } of report.usage) this.usage.charge(uid, cpuMs, now);
    this.reports.set(home, { ...report, atMs: now });
  }

  /** Keeps only the CPU use of a home that does not answer. */
  markSilent(home: number): void {
    const report = this.reports.get(home);
    if (report !== undefined)
      this.reports.set(home, { ...report, waitingUids: [], usedMemory: [], reservedNode: 0 });
  }

  /**
   * Returns the homes with which to exchange reports in this round: those with waiting jobs, and one other home,
   * on which users may have used CPU time.
   *
   * @param homes the other nodes, and whether each has waiting jobs according to its load report
   */
  choosePartners(homes: readonly { id: number; hasWaitingJobs: boolean }[], now: number): number[] {
    const askedAtMs = (id: number): number => this.askedAtMs.get(id) ?? -Number.MAX_VALUE;
    const isBusy = ({ id, hasWaitingJobs }: (typeof homes)[number]): boolean =>
      hasWaitingJobs || (this.reports.get(id)?.waitingUids.length ?? 0) > 0;
    const ordered = [...homes].sort((left, right) => askedAtMs(left.id) - askedAtMs(right.id));
    const partners = [
      ...ordered.filter(isBusy).slice(0, MAX_PARTNERS),
      ...ordered.filter((home) => !isBusy(home)).slice(0, 1),
    ].map(({ id }) => id);
    for (const id of partners) this.askedAtMs.set(id, now);
    return partners;
  }

  /** Returns the reports that have not expired, by home. */
  current(now: number): [home: number, report: QueueReport][] {
    return [...this.reports].filter(([, { atMs }]) => now - atMs < REPORT_TTL_MS);
  }

  /** Returns the homes at which a user with less use than `usageMs` waits, the most deserving first. */
  rivals(usageMs: number, usageOf: (uid: number) => number, now: number): number[] {
    return this.current(now)
      .map(([home, { waitingUids }]) => ({ home, leastMs: Math.min(...waitingUids.map(usageOf)) }))
      .filter(({ leastMs }) => leastMs < usageMs)
      .sort((left, right) => left.leastMs - right.leastMs)
      .slice(0, MAX_PARTNERS)
      .map(({ home }) => home);
  }
}
