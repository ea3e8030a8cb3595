// The network latency to other nodes, and the time that the latency costs a program. The agent times the
// failure detector's probes, and the scheduler adds the cost to placements and migrations. See
// docs/design/scheduler.md.

/** The latest round-trip times in ms, oldest first, by node ID. */
export type RoundTripTimes = ReadonlyMap<number, readonly number[]>;

/**
 * The round trips for which a remote launch and a migration wait, as `npm run bench:compare` counts them,
 * rounded up.
 */
export const TRANSFER_ROUND_TRIPS = 10;
/**
 * The round trips for files that are assumed for a program without a measurement. The program may find the
 * node's cache empty, and importing three Python modules then takes about this many.
 */
export const COLD_ROUND_TRIPS = 500;
/** More samples filter out longer bursts of load, but delay the reaction to a slower route. */
const MAX_SAMPLES = 16;
/**
 * This part of a round trip adds no cost. A probe's time includes the work of both agents, which takes
 * milliseconds on a slow machine, and the measured costs of launches and migrations include a local network.
 */
const LOCAL_NETWORK_MS = 5;

/** Adds a measured round-trip time. */
export function withRoundTrip(times: RoundTripTimes, nodeId: number, ms: number): RoundTripTimes {
  return new Map(times).set(nodeId, [...(times.get(nodeId) ?? []), ms].slice(-MAX_SAMPLES));
}

/**
 * Returns how much longer `roundTrips` round trips to a node take than on a local network, in ms. The latency
 * is the shortest recent sample, because a busy agent can only lengthen a sample. A node without samples gets
 * the median latency of the other nodes.
 */
export function networkDelayMs(times: RoundTripTimes, nodeId: number, roundTrips: number): number {
  const samples = times.get(nodeId);
  const latencyMs = samples === undefined ? medianLatencyMs(times) : Math.min(...samples);
  return roundTrips * Math.max(0, latencyMs - LOCAL_NETWORK_MS);
}

function medianLatencyMs(times: RoundTripTimes): number {
  if (times.size === 0) return 0;
  const latencies = [...times.values()].map((samples) => Math.min(...samples));
  return latencies.sort((left, right) => left - right)[times.size >> 1] ?? 0;
}
