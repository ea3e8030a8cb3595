// The responding side of SWIM probes. This module acks pings, and pings a third node on a requester's behalf
// (an indirect probe, tracked as a `Relay`).
import type { AckMessage, PingRequestMessage } from './messages';
import { memberAt } from './member-table';
import { nextSeq, piggyback, sendMessage, type StepContext } from './step-context';

/**
 * Fraction of the requester's remaining probe time after which this node sends a nack. The nack must arrive
 * before the requester's probe fails.
 */
const NACK_DELAY_FRACTION = 0.8;

/** Replies to a ping with an ack. */
export function handlePing(context: StepContext, from: number, seq: number): void {
  sendMessage(context, from, { kind: 'ack', seq, updates: piggyback(context, from) });
}

/**
 * Pings the target on the requester's behalf. If `maxRelays` indirect probes are already open, the request is
 * ignored and left to the other nodes that the requester has asked.
 */
export function handlePingRequest(
  context: StepContext,
  requester: number,
  { seq: requesterSeq, target }: PingRequestMessage,
): void {
  const { draft, now } = context;
  const { config, selfId } = draft;
  if (target === selfId) return handlePing(context, requester, requesterSeq);
  if (draft.relays.length >= config.maxRelays || memberAt(draft.table, target) === undefined) return;
  const seq = nextSeq(context);
  const nackAtMs = now + NACK_DELAY_FRACTION * (config.probeIntervalMs - config.probeTimeoutMs);
  const expiresAtMs = now + config.probeIntervalMs * (config.maxHealthScore + 1);
  draft.relays = [...draft.relays, { seq, target, requester, requesterSeq, nackAtMs, expiresAtMs }];
  sendMessage(context, target, { kind: 'ping', seq, updates: piggyback(context, target) });
}

/** Returns whether an ack answers a probe, or an indirect probe on another node's behalf. */
export function isAckOf({ seq, onlyTarget }: AckMessage, ping: { seq: number; target: number }): boolean {
  return ping.seq === seq && (onlyTarget ?? ping.target) === ping.target;
}

/** Forwards the target's ack to the node that requested the indirect probe. */
export function forwardAck(context: StepContext, ack: AckMessage): void {
  const { draft } = context;
  const relay = draft.relays.find((pending) => isAckOf(ack, pending));
  if (relay === undefined) return;
  draft.relays = draft.relays.filter((pending) => pending !== relay);
  sendMessage(context, relay.requester, {
    kind: 'ack',
    seq: relay.requesterSeq,
    updates: piggyback(context, relay.requester),
  });
}

/**
 * Sends a nack for each indirect probe whose target has not responded in time, and drops indirect probes that
 * the requester no longer waits for.
 */
export function expireRelays(context: StepContext): void {
  const { draft, now } = context;
  if (!draft.relays.some(({ nackAtMs, expiresAtMs }) => Math.min(nackAtMs, expiresAtMs) <= now)) return;
  for (const { requester, requesterSeq, target, nackAtMs } of draft.relays) {
    if (nackAtMs <= now)
      sendMessage(context, requester, {
        kind: 'nack',
        seq: requesterSeq,
        target,
        updates: piggyback(context, requester),
      });
  }
  draft.relays = draft.relays
    .filter(({ expiresAtMs }) => expiresAtMs > now)
    .map((relay) => (relay.nackAtMs <= now ? { ...relay, nackAtMs: Infinity } : relay));
}
