// What others ask of us: pings, and pings of a third node on their behalf.
import type { AckMessage, PingRequestMessage } from './messages';
import { memberAt } from './member-table';
import { nextSeq, piggyback, sendMessage, type StepContext } from './step-context';

/**
 * The part of the asker's remaining time after which it is told of silence: a nack must arrive before it
 * gives up.
 */
const NACK_DELAY_FRACTION = 0.8;

export function handlePing(context: StepContext, from: number, seq: number): void {
  sendMessage(context, from, { kind: 'ack', seq, updates: piggyback(context, from) });
}

/** Pings the target for the asker. More than `maxRelays` at a time are left to other helpers. */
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

/** Passes on the answer to a ping that was sent for somebody else. */
export function forwardAck(context: StepContext, { seq }: AckMessage): void {
  const { draft } = context;
  const relay = draft.relays.find((pending) => pending.seq === seq);
  if (relay === undefined) return;
  draft.relays = draft.relays.filter((pending) => pending !== relay);
  sendMessage(context, relay.requester, {
    kind: 'ack',
    seq: relay.requesterSeq,
    updates: piggyback(context, relay.requester),
  });
}

/** Tells askers that their target keeps silent, and forgets what nobody waits for any more. */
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
