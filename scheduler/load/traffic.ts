// How much a program talks over the network, all of which goes by way of its home when it is away.

/** What has gone over its connections at one moment. */
export interface Traffic {
  readonly atMs: number;
  readonly bytes: number;
}

/** At that rate the way home costs the home a tenth of a CPU (native/netproxy, TLS included). */
const MAX_BYTES_PER_S = 20_000_000;

/** Bytes a second since the last look; 0 where connections were closed since. */
export function trafficRate(last: Traffic, { atMs, bytes }: Traffic): number {
  return atMs <= last.atMs ? 0 : Math.max(0, (1000 * (bytes - last.bytes)) / (atMs - last.atMs));
}

/** Whether a program with so much traffic is better off at home, whatever it computes. */
export function isNetworkBound(bytesPerS: number): boolean {
  return bytesPerS > MAX_BYTES_PER_S;
}
