// Decides whether a process has too much network traffic to migrate automatically. All traffic of a migrated
// process passes through the network proxy on its home node.
// agent/scheduling/balancing/migratable-processes.ts supplies the measurements.

/** The cumulative byte count of a process's open connections at one time. */
export interface Traffic {
  readonly atMs: number;
  readonly bytes: number;
}

/**
 * At this rate, relaying the traffic costs the home node a tenth of a CPU (native/sandbox/netproxy, including TLS).
 */
const MAX_BYTES_PER_S = 20_000_000;

/**
 * Returns the bytes per second between two readings. Returns 0 if the count fell because connections were
 * closed.
 */
export function trafficRate(last: Traffic, { atMs, bytes }: Traffic): number {
  return atMs <= last.atMs ? 0 : Math.max(0, (1000 * (bytes - last.bytes)) / (atMs - last.atMs));
}

/** Returns whether a process with this traffic should stay on its home node, regardless of its CPU use. */
export function isNetworkBound(bytesPerS: number): boolean {
  return bytesPerS > MAX_BYTES_PER_S;
}
