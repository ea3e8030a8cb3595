// The agent of one simulated node, as data: its clock, its chance, the states of its scheduler and failure
// detector.
import type { MembershipState } from '../../../../agent/cluster/swim/state';
import type { PeerView } from '../../../../agent/cluster/swim/peer-view';
import type { SchedulerState } from '../../../../scheduler/state/state';
import type { NodeClock } from '../machines/clock';
import type { Rng } from '../random';

const REPORT_HISTORY = 256;

export class Agent {
  readonly rng: Rng;
  /** Running; its computer may be up without it. */
  up = true;
  /** Grows at each start: timers of an earlier life are void. */
  generation = 0;
  bootEpoch = 1;
  /** Its computer's; a new number at each boot. */
  bootId: string;
  stalledUntilUs = 0;
  membershipDueUs = Infinity;
  nextCall = 1;
  /** Calls that wait for an answer, by number. */
  readonly calls = new Map<number, string>();
  membership: MembershipState | undefined;
  streams: PeerView | undefined;
  /** When its reports were sampled in truth, in microseconds, by their seq in this life. */
  private reports = new Float64Array(REPORT_HISTORY).fill(-1);
  private reportSeqs = new Float64Array(REPORT_HISTORY).fill(-1);
  private lastReport = -1;

  constructor(
    readonly id: number,
    readonly clock: NodeClock,
    rng: Rng,
    public scheduler: SchedulerState,
  ) {
    this.rng = rng;
    this.bootId = `boot-${id}-1`;
  }

  /** Remembers when a report was sampled. */
  recordReport(seq: number, sampledUs: number): void {
    if (seq === this.lastReport) return;
    this.lastReport = seq;
    const slot = seq % REPORT_HISTORY;
    this.reports[slot] = sampledUs;
    this.reportSeqs[slot] = seq;
  }

  /** When a report was sampled in truth, in microseconds; undefined when that is too long ago. */
  sampledUs(bootEpoch: number, seq: number): number | undefined {
    const slot = seq % REPORT_HISTORY;
    return bootEpoch === this.bootEpoch && this.reportSeqs[slot] === seq ? this.reports[slot] : undefined;
  }

  /** A new life: nothing of the one before is known, but for what is on disk, which is not kept here. */
  restart(scheduler: SchedulerState, rebooted: boolean): void {
    this.generation += 1;
    this.bootEpoch += 1;
    if (rebooted) this.bootId = `boot-${this.id}-${this.bootEpoch}`;
    this.scheduler = scheduler;
    this.membership = undefined;
    this.streams = undefined;
    this.stalledUntilUs = 0;
    this.membershipDueUs = Infinity;
    this.calls.clear();
    this.reportSeqs.fill(-1);
    this.lastReport = -1;
    this.up = true;
  }
}
