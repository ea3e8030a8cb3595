// Computes how long a node stays suspect before the SWIM failure detector declares the node dead. The
// formulas are those of suspicion.go in hashicorp/memberlist and of Lifeguard's LHA-Suspicion.
import type { MembershipConfig } from './config';
import type { Suspicion } from './state';

/**
 * Returns the number of confirmations that reduce the timeout to its minimum in a cluster of `size` nodes. As
 * in memberlist, the result is 0 if the cluster has too few other nodes to confirm.
 */
export function requiredConfirmations(size: number, config: MembershipConfig): number {
  return size - 2 < config.confirmations ? 0 : config.confirmations;
}

/**
 * Returns the suspicion timeout in ms:
 *
 *   timeout = max(min, max - ln(c + 1) / ln(k + 1) * (max - min))
 *   min     = max(mult * T' + grace, mult * log10(size) * T')
 *   max     = suspicionMaxMult * min
 *
 * Here c is `confirmationCount`, which excludes the first node to suspect, k is the required number of
 * confirmations, and T' is the probe interval.
 */
export function suspicionTimeoutMs(
  confirmationCount: number,
  size: number,
  config: MembershipConfig,
): number {
  const { suspicionMult, probeIntervalMs, suspicionGraceMs } = config;
  const minMs = Math.max(
    suspicionMult * probeIntervalMs + suspicionGraceMs,
    suspicionMult * Math.log10(Math.max(1, size)) * probeIntervalMs,
  );
  const required = requiredConfirmations(size, config);
  if (required === 0) return minMs;
  const maxMs = config.suspicionMaxMult * minMs;
  const fraction = Math.log(confirmationCount + 1) / Math.log(required + 1);
  return Math.max(minMs, maxMs - fraction * (maxMs - minMs));
}

/** Creates a suspicion of `nodeId`, raised by the node `by`, in a cluster of `size` nodes. */
export function newSuspicion(
  nodeId: number,
  by: number,
  size: number,
  now: number,
  config: MembershipConfig,
): Suspicion {
  return {
    nodeId,
    sinceMs: now,
    deadAtMs: now + suspicionTimeoutMs(0, size, config),
    suspectedBy: [by],
    finalPingSent: false,
  };
}

/**
 * Returns when to ping a suspect for the last time, early enough for an ack to arrive before the deadline.
 * Returns Infinity if that ping has been sent.
 */
export function finalPingMs(
  { finalPingSent, deadAtMs }: Suspicion,
  { probeTimeoutMs }: MembershipConfig,
): number {
  return finalPingSent ? Infinity : deadAtMs - probeTimeoutMs;
}

/**
 * Adds a confirmation from the node `by` and shortens the deadline.
 *
 * @returns undefined if that node has already confirmed, or if no more confirmations are needed
 */
export function withConfirmation(
  suspicion: Suspicion,
  by: number,
  size: number,
  config: MembershipConfig,
): Suspicion | undefined {
  if (
    suspicion.suspectedBy.includes(by) ||
    suspicion.suspectedBy.length > requiredConfirmations(size, config)
  )
    return undefined;
  const all = [...suspicion.suspectedBy, by];
  return {
    ...suspicion,
    suspectedBy: all,
    deadAtMs: suspicion.sinceMs + suspicionTimeoutMs(all.length - 1, size, config),
  };
}
