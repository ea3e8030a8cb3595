// One program with a lease, its home and its host, in one schedule of cuts, delays and pauses: the home's decisions are
// the product's (agent/migration/protocol/lease.ts, awake.ts), the host's those of native/shim/lease.c.
import { tickAwakeTime, startAwakeTime, type AwakeTime } from '../../../agent/platform/daemon/awake-time';
import { LEASE, mayRestart } from '../../../agent/migration/protocol/lease';
import { createRng, Timeline } from './timeline';

/** How clocks of ordinary machines may differ in speed. */
const DRIFT = 0.0005;
const HOME_POLL_INTERVAL_MS = 1_000; // the home at what is away
const MAX_FREEZE_DELAY_MS = 2_000; // at most, on a starved host, until nothing runs any more
const PARTITION_DETECTION_MS = 8_000; // a silent cut
const DURATION_MS = 240_000;

/** What a schedule came to. */
export interface LeaseOutcome {
  /** The home has begun the program again. */
  readonly wasRestarted: boolean;
  /** The host had it stand still at some time. */
  readonly wasSuspended: boolean;
  /** For so long both copies ran, in ms. */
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
  /** When nothing gets there. */
  private readonly outagesToHome: readonly Span[];
  private readonly outagesToRemote: readonly Span[];
  private readonly remoteSleeps: readonly Span[];
  private readonly homeSleeps: readonly Span[];
  private readonly remoteTimeoutMs: number;
  private readonly isMachineReachable: boolean; // its agent alone is gone
  private leaseExpiryMs: number; // by the host's clock
  private suspendedAtMs: number | undefined; // real time from which nothing of it runs
  private isTimerSet = false;
  private awake: AwakeTime = startAwakeTime(0);
  private lastContactMs = 0; // as `awake` counts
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
    this.outagesToRemote = this.rng() < 0.5 ? this.outagesToHome : this.spans(0.7, 120_000); // cut both ways, or one
    this.remoteSleeps = this.spans(0.3, 150_000);
    this.homeSleeps = this.spans(0.3, 150_000);
    this.remoteTimeoutMs = this.rng() < 0.5 ? 60_000 : 1_000;
    this.isMachineReachable = this.rng() < 0.2;
  }

  // None, or one after the other, most of them short.
  private spans(probability: number, maxMs: number): Span[] {
    const spans: Span[] = [];
    for (let fromMs = 60_000 * this.rng(); fromMs < DURATION_MS && this.rng() < probability;) {
      const toMs = fromMs + maxMs * this.rng() ** 2;
      spans.push({ fromMs, toMs });
      fromMs = toMs + 30_000 * this.rng();
    }
    return spans;
  }

  run(): LeaseOutcome {
    this.requestRenewal();
    this.time.after(HOME_POLL_INTERVAL_MS * this.rng(), () => this.checkHome());
    this.time.runUntil(DURATION_MS);
    return {
      wasRestarted: this.restartedAtMs < Infinity,
      wasSuspended: this.wasSuspended,
      overlapMs: this.overlapMs,
    };
  }

  // Who sleeps does it on waking.
  private whenAwake(sleeps: readonly Span[], action: () => void): void {
    const sleep = spanAt(sleeps, this.time.now);
    if (sleep === undefined) action();
    else this.time.after(sleep.toMs - this.time.now + this.rng(), action);
  }

  // Most take a moment, some wait in a buffer until the cut is over.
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
    if (this.restartedAtMs < Infinity) return; // of an incarnation that is over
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

  // The timer's end, as soon as anything of the host runs.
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
    if (this.isTimerSet) return; // it is set anew when it ends too early
    this.isTimerSet = true;
    this.time.after(remainingMs, () => {
      this.isTimerSet = false;
      this.whenAwake(this.remoteSleeps, () => this.checkRemote());
    });
  }

  // What a machine that slept past the end does before its timer is heard is not the lease's to prevent: what the old
  // incarnation says then is refused.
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
    if (silentMs > 0 && mayRestart(view, this.awake.ms, this.remoteTimeoutMs))
      this.restartedAtMs = this.time.now;
    else
      this.time.after(HOME_POLL_INTERVAL_MS, () => this.whenAwake(this.homeSleeps, () => this.checkHome()));
  }
}

/** Plays the schedule of a seed. `hostMs`: when the host has the program stand still after its last question. */
export function simulateLease(seed: number, remoteExpiryMs: number = LEASE.remoteExpiryMs): LeaseOutcome {
  return new Schedule(seed, remoteExpiryMs).run();
}
