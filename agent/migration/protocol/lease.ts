// The lease by which a program that is begun again elsewhere never runs twice (Gray and Cheriton, Leases, 1989). Pure.

/**
 * In ms. The host, native/shim/lease.c, asks the home every `askMs` whether its program may go on, and has it stand still
 * `hostMs` after the last question that was answered; the home begins it again at the earliest `homeMs` after its last
 * answer. No clocks are compared, only how fast they go, and an answer that was long under way counts from its question.
 */
export const LEASE = {
  renewIntervalMs: 5_000,
  remoteExpiryMs: 20_000,
  /** More by what clocks drift apart in that time (10 ms) and by how long a busy host takes to freeze a program. */
  homeExpiryMs: 26_000,
} as const;

/** What the home knows of a host that has a lease. Times in ms, of its own clock. */
export interface LeaseView {
  /** Its last answer to the host. */
  readonly leaseRenewedMs: number;
  /** For so long the host's agent has not answered. */
  readonly silentMs: number;
  /** For so long its machine has taken no connection. */
  readonly unreachableMs: number;
}

/**
 * In how many ms the home may begin the program again, if nothing is heard until then. One whose agent alone is silent
 * has stopped sooner, but is waited for: what it has done since it was saved would be lost.
 */
export function msUntilRestart(
  { leaseRenewedMs, silentMs, unreachableMs }: LeaseView,
  nowMs: number,
  remoteTimeoutMs: number,
): number {
  const untilDeadMs = unreachableMs === 0 ? Infinity : LEASE.homeExpiryMs - unreachableMs;
  return Math.max(
    leaseRenewedMs + LEASE.homeExpiryMs - nowMs,
    Math.min(untilDeadMs, remoteTimeoutMs - silentMs),
  );
}

/** Whether it may do so now. */
export function mayRestart(view: LeaseView, nowMs: number, remoteTimeoutMs: number): boolean {
  return msUntilRestart(view, nowMs, remoteTimeoutMs) < 0;
}
