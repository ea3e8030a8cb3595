// Timing of the lease that keeps a job from running twice when the job's home node restarts it from a
// checkpoint (Gray and Cheriton, "Leases", 1989). A job on a remote node may run only while the home node
// keeps renewing the lease. The functions are pure and run on the home node. See
// docs/design/fault-tolerance.md.

/**
 * The lease durations, in ms. The home node sends the first two to the remote node. There, native/guests/shim/lease.c
 * requests a renewal every `renewIntervalMs`, and freezes the job `remoteExpiryMs` after sending the last request
 * that was granted. The home node restarts the job no earlier than `homeExpiryMs` after its last grant.
 *
 * Only the rates of the two clocks matter; their readings are never compared. A delayed grant is safe,
 * because the remote node counts from the time of the request.
 */
export const LEASE = {
  renewIntervalMs: 5_000,
  remoteExpiryMs: 20_000,
  /**
   * Exceeds `remoteExpiryMs` to allow for clock drift over that period (10 ms) and for the time that a busy
   * node needs to freeze a program.
   */
  homeExpiryMs: 26_000,
} as const;

/**
 * The home node's information about a remote node that holds a lease. Times are in ms on the home node's
 * clock.
 */
export interface LeaseView {
  /** When the home node last granted a renewal. */
  readonly leaseRenewedMs: number;
  /** How long the remote agent has not replied. */
  readonly silentMs: number;
  /** How long the remote machine has not accepted a connection. */
  readonly unreachableMs: number;
}

/**
 * Returns the time in ms until the home node may restart the job, assuming that the silence continues. The
 * job may be restarted once the result is negative. The lease must have expired in every case. If only the agent
 * is silent and the machine is reachable, the home node also waits for `remoteTimeoutMs`. The job is frozen by
 * then, but a restart would lose all work since the last checkpoint.
 */
export function msUntilRestart(
  { leaseRenewedMs, silentMs, unreachableMs }: LeaseView,
  nowMs: number,
  remoteTimeoutMs: number,
  homeExpiryMs: number = LEASE.homeExpiryMs,
): number {
  const untilDeadMs = unreachableMs === 0 ? Infinity : homeExpiryMs - unreachableMs;
  return Math.max(leaseRenewedMs + homeExpiryMs - nowMs, Math.min(untilDeadMs, remoteTimeoutMs - silentMs));
}
