// The state of the agent (krg's daemon) on one simulated node: its clock, its random number generator, and
// the states of its scheduler and failure detector. The behavior is in agents.ts.
import type { MembershipState } from '../../../../agent/cluster/swim/state';
import type { PeerView } from '../../../../agent/cluster/swim/peer-view';
import type { SchedulerState } from '../../../../scheduler/state/state';
import type { NodeClock } from '../machines/clock';
import type { Rng } from '../random';

const REPORT_HISTORY = 256;

export class Agent {
  readonly rng: Rng;
  /** Whether the agent is running. The machine can be up while its agent is down. */
  up = true;
  /** Counts the agent's restarts. Timers carry this number, so that a restart invalidates pending timers. */
  generation = 0;
  bootEpoch = 1;
  /** The machine's boot ID, which changes at each reboot. */
  bootId: string;
  stalledUntilUs = 0;
  membershipDueUs = Infinity;
  nextCall = 1;
  /** RPCs that await a response: call ID to a string of the form "KIND TARGET_NODE". */
  readonly calls = new Map<number, string>();
  membership: MembershipState | undefined;
  streams: PeerView | undefined;
  /**
   * Ring buffer of the true sampling times of this agent's load reports, in microseconds, indexed by sequence
   * number. Covers only the reports since the agent's last start.
   */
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

  /** Records the true sampling time of this agent's load report number `seq`. */
  recordReport(seq: number, sampledUs: number): void {
    if (seq === this.lastReport) return;
    this.lastReport = seq;
    const slot = seq % REPORT_HISTORY;
    this.reports[slot] = sampledUs;
    this.reportSeqs[slot] = seq;
  }

  /**
   * Returns the true sampling time of a load report in microseconds, or undefined if the report has left the
   * ring buffer or predates the agent's last start.
   */
  sampledUs(bootEpoch: number, seq: number): number | undefined {
    const slot = seq % REPORT_HISTORY;
    return bootEpoch === this.bootEpoch && this.reportSeqs[slot] === seq ? this.reports[slot] : undefined;
  }

  /**
   * Restarts the agent and discards its in-memory state. The simulated disk survives, but is stored in
   * ProtocolNode, not here.
   */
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
