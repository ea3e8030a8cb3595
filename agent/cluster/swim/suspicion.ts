// How long a node stays suspected before it is declared dead: the arithmetic of memberlist's suspicion.go and
// of Lifeguard (LHA-Suspicion).
import type { MembershipConfig } from './config';
import type { Suspicion } from './state';

/**
 * Confirmations wanted in a cluster of `size`: none where too few others are left to give them (memberlist).
 */
export function requiredConfirmations(size: number, config: MembershipConfig): number {
  return size - 2 < config.confirmations ? 0 : config.confirmations;
}

/**
 * How long a suspicion lasts, in ms, with `confirmed` nodes that suspect too besides the first: max(min, max
 * - ln(c + 1) / ln(k + 1) * (max - min)), with min = mult * max(1, log10 N) * T' and max a multiple of it.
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

/** A suspicion that begins now, in a cluster of `size`. */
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

/** When a suspect is asked a last time, in time for its answer; Infinity once it was. */
export function finalPingMs(
  { finalPingSent, deadAtMs }: Suspicion,
  { probeTimeoutMs }: MembershipConfig,
): number {
  return finalPingSent ? Infinity : deadAtMs - probeTimeoutMs;
}

/** The suspicion confirmed by one more node; undefined when that changes nothing. */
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
