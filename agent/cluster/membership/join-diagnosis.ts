// Decides which refusal explains a failed join, so that each mistake gets its own message. Pure functions.
import { formatAge, formatUtc } from '../../../cli/format/time';
import { CONNECTION_FAILURES, type ConnectionFailure } from '../../../proto/connection-failure';
import { refusal, type Refusal } from '../../../proto/errors';

/** A certificate is valid from this long before its issue, which is the clock skew that TLS tolerates. */
export const CERTIFICATE_BACKDATE_MS = 3_600_000;

/** The host and join port of the cluster's CA node. */
export interface Seed {
  readonly host: string;
  readonly port: number;
}

/**
 * Explains a failed connection to the join port.
 *
 * @param node the name of the cluster member that answers on the agent port of the same host, if any
 */
export function explainConnectionFailure(
  seed: Seed,
  failure: ConnectionFailure,
  node: string | undefined,
): Refusal {
  const values = { ...seed, error: CONNECTION_FAILURES[failure] };
  switch (failure) {
    case 'dns':
      return refusal('join-host-unknown', seed);
    case 'refused':
      return node === undefined
        ? refusal('join-port-unreachable', values)
        : refusal('join-port-closed', { ...seed, node });
    case 'timeout':
    case 'unreachable':
      return refusal('join-port-blocked', { ...values, isUp: node !== undefined });
    case 'other':
      return refusal('join-port-unreachable', values);
    default:
      return refusal('join-wrong-service', values);
  }
}

/** Returns a refusal if the CA node's certificate is not valid at this machine's time. */
export function findClockProblem(
  { validFrom, validTo }: { readonly validFrom: string; readonly validTo: string },
  host: string,
  nowMs: number,
): Refusal | undefined {
  const [fromMs, toMs] = [Date.parse(validFrom), Date.parse(validTo)];
  if (nowMs > toMs)
    return refusal('join-server-expired', { host, expiry: formatUtc(toMs), now: formatUtc(nowMs) });
  const difference = `at least ${formatAge(fromMs + CERTIFICATE_BACKDATE_MS - nowMs)} behind`;
  return nowMs < fromMs ? refusal('join-clock-skew', { difference, host }) : undefined;
}

interface Machine {
  readonly timeMs: number;
  readonly version: string;
}

/**
 * Returns a refusal if the joining machine would not work in the cluster of the CA node, which is called
 * `host` in the message. Values that an older caller does not send are not compared.
 */
export function findIncompatibility(caller: Machine, first: Machine, host: string): Refusal | undefined {
  const series = (version: string): string => version.split('.', 2).join('.');
  if (caller.version !== '' && series(caller.version) !== series(first.version))
    return refusal('join-version-mismatch', { ours: caller.version.slice(0, 40), theirs: first.version });
  const skewMs = caller.timeMs === 0 ? 0 : caller.timeMs - first.timeMs;
  const difference = `${formatAge(Math.abs(skewMs))} ${skewMs < 0 ? 'behind' : 'ahead of'}`;
  return Math.abs(skewMs) > CERTIFICATE_BACKDATE_MS
    ? refusal('join-clock-skew', { difference, host })
    : undefined;
}
