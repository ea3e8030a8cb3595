// Simulates the lease of one fault-tolerant job under a random schedule of partitions, delays and machine
// pauses. The remote node runs the job and must suspend it when the lease expires. The home node restarts the
// job from a checkpoint after a longer timeout. The home node uses the production code
// (agent/migration/protocol/lease.ts, agent/platform/daemon/awake-time.ts); the remote side is a model of
// native/guests/shim/lease.c.
import { tickAwakeTime, startAwakeTime, type AwakeTime } from '../../../agent/platform/daemon/awake-time';
import { LEASE, msUntilRestart } from '../../../agent/migration/protocol/lease';
import { createRng, Timeline } from './timeline';

/** The maximum relative clock drift of ordinary machines. */
const DRIFT = 0.0005;
const HOME_POLL_INTERVAL_MS = 1_000; // how often the home node checks on remote programs
const MAX_FREEZE_DELAY_MS = 2_000; // how long an overloaded node may take to freeze the job
const PARTITION_DETECTION_MS = 8_000; // time to notice a silent partition
const DURATION_MS = 240_000;

/** The result of one simulated schedule. */
export interface LeaseOutcome {
  /** Whether the home node restarted the job. */
  readonly wasRestarted: boolean;
  /** Whether the remote node suspended the job at any time. */
  readonly wasSuspended: boolean;
  /** How long the old and the restarted copy ran at the same time. */
  readonly overlapMs: number;
}

interface Span {
  readonly fromMs: number;
  readonly toMs: number;
}

function spanAt(spans: readonly Span[], ms: number): Span | undefined {
  return spans.find(({ fromMs, toMs }) => ms >= fromMs && ms < toMs);
}

class Schedule {
  private readonly time = new Timeline();
  private readonly rng: () => number;
  private readonly remoteClockRate: number;
  private readonly homeClockRate: number;
  /** The periods in which messages cannot reach the home node. */
  private readonly outagesToHome: readonly Span[];
  private readonly outagesToRemote: readonly Span[];
  private readonly remoteSleeps: readonly Span[];
  private readonly homeSleeps: readonly Span[];
  private readonly remoteTimeoutMs: number;
  private readonly isMachineReachable: boolean; // only the remote agent is down, not its machine
  private leaseExpiryMs: number; // on the remote node's clock
  private suspendedAtMs: number | undefined; // true time at which the old copy stops running
  private isTimerSet = false;
  private awake: AwakeTime = startAwakeTime(0);
  private lastContactMs = 0; // in awake time, which excludes the home node's pauses
  private leaseRenewedMs = 0;
  private restartedAtMs = Infinity;
  private wasSuspended = false;
  private overlapMs = 0;

  constructor(
    seed: number,
    private readonly remoteExpiryMs: number,
  ) {
    this.leaseExpiryMs = remoteExpiryMs;
    this.rng = createRng(seed, 0);
    this.remoteClockRate = 1 + DRIFT * (2 * this.rng() - 1);
    this.homeClockRate = 1 + DRIFT * (2 * this.rng() - 1);
    this.outagesToHome = this.spans(0.7, 120_000);
    // two-way or one-way partitions
    this.outagesToRemote = this.rng() < 0.5 ? this.outagesToHome : this.spans(0.7, 120_000);
    this.remoteSleeps = this.spans(0.3, 150_000);
    this.homeSleeps = this.spans(0.3, 150_000);
    this.remoteTimeoutMs = this.rng() < 0.5 ? 60_000 : 1_000;
    this.isMachineReachable = this.rng() < 0.2;
  }

  // Generates zero or more consecutive random periods, most of them much shorter than `maxMs`.
  private spans(probability: number, maxMs: number): Span[] {
    const spans: Span[] = [];
    for (let fromMs = 60_000 * this.rng(); fromMs < DURATION_MS && this.rng() < probability;) {
      const toMs = fromMs + maxMs * this.rng() ** 2;
      spans.push({ fromMs, toMs });
      fromMs = toMs + 30_000 * this.rng();
    }
    return spans;
  }

  async run(): Promise<LeaseOutcome> {
    this.requestRenewal();
    this.time.after(HOME_POLL_INTERVAL_MS * this.rng(), () => this.checkHome());
    await this.time.runUntil(DURATION_MS);
    return {
      wasRestarted: this.restartedAtMs < Infinity,
      wasSuspended: this.wasSuspended,
      overlapMs: this.overlapMs,
    };
  }

  // Runs the action now or, if the machine is paused, when the machine wakes up.
  private whenAwake(sleeps: readonly Span[], action: () => void): void {
    const sleep = spanAt(sleeps, this.time.now);
    if (sleep === undefined) action();
    else this.time.after(sleep.toMs - this.time.now + this.rng(), action);
  }

  // Delivers a message, usually within milliseconds. During an outage, most messages are lost, but some are
  // buffered until the outage ends.
  private deliver(outages: readonly Span[], action: () => void): void {
    const outage = spanAt(outages, this.time.now);
    const delayMs = this.rng() < 0.05 ? 30_000 * this.rng() : 5 * this.rng();
    if (outage === undefined) this.time.after(delayMs, action);
    else if (this.rng() < 0.3) this.time.after(outage.toMs - this.time.now + delayMs, action);
  }

  private requestRenewal(): void {
    const requestedMs = this.time.now * this.remoteClockRate;
    this.deliver(this.outagesToHome, () =>
      this.whenAwake(this.homeSleeps, () => this.grantRenewal(requestedMs)),
    );
    this.time.after(LEASE.renewIntervalMs / this.remoteClockRate, () =>
      this.whenAwake(this.remoteSleeps, () => this.requestRenewal()),
    );
    this.checkRemote();
  }

  private grantRenewal(requestedMs: number): void {
    if (this.restartedAtMs < Infinity) return; // the request is from an obsolete generation
    this.awake = tickAwakeTime(this.awake, this.time.now * this.homeClockRate);
    this.leaseRenewedMs = this.awake.ms;
    this.lastContactMs = this.awake.ms;
    this.deliver(this.outagesToRemote, () =>
      this.whenAwake(this.remoteSleeps, () => this.renew(requestedMs)),
    );
  }

  private renew(requestedMs: number): void {
    this.leaseExpiryMs = Math.max(this.leaseExpiryMs, requestedMs + this.remoteExpiryMs);
    if (this.time.now * this.remoteClockRate < this.leaseExpiryMs) this.suspendedAtMs = undefined;
    this.checkRemote();
  }

  // Suspends the job if the lease has expired, and otherwise arms the expiry timer. Runs as soon as the
  // remote machine is awake.
  private checkRemote(): void {
    const remainingMs = this.leaseExpiryMs / this.remoteClockRate - this.time.now;
    if (remainingMs > 0) return this.setRemoteTimer(remainingMs);
    if (this.suspendedAtMs !== undefined) return;
    this.wasSuspended = true;
    this.suspendedAtMs = this.time.now + MAX_FREEZE_DELAY_MS * this.rng() ** 4;
    this.overlapMs = Math.max(
      this.overlapMs,
      this.suspendedAtMs - Math.max(this.restartedAtMs, this.overlapStartMs()),
    );
  }

  private setRemoteTimer(remainingMs: number): void {
    if (this.isTimerSet) return; // a timer that fires too early is re-armed
    this.isTimerSet = true;
    this.time.after(remainingMs, () => {
      this.isTimerSet = false;
      this.whenAwake(this.remoteSleeps, () => this.checkRemote());
    });
  }

  // Ignores the overlap if the remote machine was paused when the lease expired. No lease can stop the job
  // from running between the wake-up and the timer's delivery. The home node instead rejects the old
  // generation's messages.
  private overlapStartMs(): number {
    return spanAt(this.remoteSleeps, this.leaseExpiryMs / this.remoteClockRate) === undefined ? 0 : Infinity;
  }

  private checkHome(): void {
    this.awake = tickAwakeTime(this.awake, this.time.now * this.homeClockRate);
    const silentMs = this.awake.ms - this.lastContactMs - PARTITION_DETECTION_MS;
    const view = {
      leaseRenewedMs: this.leaseRenewedMs,
      silentMs,
      unreachableMs: this.isMachineReachable ? 0 : silentMs,
    };
    if (silentMs > 0 && msUntilRestart(view, this.awake.ms, this.remoteTimeoutMs) < 0)
      this.restartedAtMs = this.time.now;
    else
      this.time.after(HOME_POLL_INTERVAL_MS, () => this.whenAwake(this.homeSleeps, () => this.checkHome()));
  }
}

/**
 * Simulates the schedule for one seed.
 *
 * @param remoteExpiryMs how long after its last granted renewal request the remote node suspends the job
 */
export function simulateLease(
  seed: number,
  remoteExpiryMs: number = LEASE.remoteExpiryMs,
): Promise<LeaseOutcome> {
  return new Schedule(seed, remoteExpiryMs).run();
}
