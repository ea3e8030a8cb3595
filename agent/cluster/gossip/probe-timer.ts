// Measures the round-trip time to each peer with the pings of the failure detector, for the scheduler. In a
// small cluster only one node of a pair sends pings, so each ping carries the sender's previous measurement.
import type { SwimPacket } from '../../../proto';
import type { MembershipMessage } from '../swim/messages';

const MAX_ROUND_TRIP_US = 60_000_000;

interface Ping {
  readonly seq: number;
  readonly sentMs: number;
  roundTripMs?: number;
}

/** The latest ping to each peer. Times are in ms on one monotonic clock. */
export class ProbeTimer {
  private readonly pings = new Map<number, Ping>();

  /** Notes a message that is being sent, and returns the fields to add to the message's packet. */
  onSend(peer: number, message: MembershipMessage, nowMs: number): Pick<SwimPacket, 'roundTripUs'> {
    const last = this.pings.get(peer);
    // The ack of a resent ping may answer the first copy, so the time counts from the first copy.
    if (message.kind !== 'ping' || last?.seq === message.seq) return {};
    this.pings.set(peer, { seq: message.seq, sentMs: nowMs });
    return { roundTripUs: Math.min(MAX_ROUND_TRIP_US, Math.ceil(1000 * (last?.roundTripMs ?? 0))) };
  }

  /** Returns the round-trip time that a received message reveals, or undefined. */
  onReceive(
    peer: number,
    message: MembershipMessage,
    roundTripUs: number,
    nowMs: number,
  ): number | undefined {
    if (message.kind === 'ping') return roundTripUs > 0 ? roundTripUs / 1000 : undefined;
    const ping = this.pings.get(peer);
    if (message.kind !== 'ack' || ping?.seq !== message.seq || ping.roundTripMs !== undefined)
      return undefined;
    return (ping.roundTripMs = nowMs - ping.sentMs);
  }
}
