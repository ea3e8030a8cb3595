// The receiver's word on a process that is offered to it. Senders decide by news that may be a second old:
// without this check many of them would choose the same idle node at once.
import { altered, admissionHere, ownEntry, type SchedulerState } from '../state/state';
import { formatRefusal, ok, refusal, refused, type Refusal, type Result } from '../../proto/errors';
import { homeOf } from '../../proto/pid';
import type { WireEntry } from '../gossip/news';
import { bookingFor, withBooking, inboundMoves, reservedBytes } from '../state/bookings';
import type { PolicyConfig } from '../config/config';
import type { ReserveAskedEvent } from '../state/events';
import { leastFreeBytes, missingBytes } from '../load/memory';
import type { Step } from '../state/step-outcome';
import { retold } from '../load/own-load';
import { bytesText } from '../state/quantities';
import { newsOfRoom } from '../gossip/known-room';
import { comingHere } from './cluster-view';

/**
 * Whether this node takes in a process now, whose coming the scheduler is to be told (`arriving`) at once after an
 * ok. `limitRunnable`: as in `MigrateDecision`; undefined: load does not count, as when a user asks.
 */
export function acceptArrival(
  state: SchedulerState,
  limitRunnable: number | undefined,
  pid = 0,
  from?: number,
): Result<undefined> {
  const { config } = state;
  // one that comes home is no guest, and a node that leaves the cluster takes its own along
  const closed = homeOf(pid) === config.nodeId ? undefined : whyClosed(state);
  if (closed !== undefined) return refused(closed);
  const isExpected =
    bookingFor(state.bookings, pid) !== undefined || (from !== undefined && state.theft.asked?.to === from);
  const runnable = comingHere(state);
  if (limitRunnable === undefined || isExpected || runnable <= limitRunnable) return ok(undefined);
  return refused({ ...tooMuch(state, runnable, limitRunnable), facts: { runnable } });
}

/**
 * The answer to a request for a reservation. What is granted counts as load at once, until who asked comes or
 * the time is over.
 */
export function answerReserve(state: SchedulerState, asked: ReserveAskedEvent, now: number): Step {
  const { from, id, purpose, pid, demand, rssBytes } = asked;
  const runnable = comingHere(state);
  const rejection = whyRefused(state, asked, runnable, state.config.policy);
  const reply = { kind: 'reserve-reply', to: from, id, runnable } as const;
  if (rejection !== undefined) {
    const code = rejection.kind === 'no-room' ? 'no-room' : 'busy';
    const reason = formatRefusal(rejection);
    return {
      state,
      decisions: [{ ...reply, granted: false, code, reason, news: newsFor(state, from, now) }],
    };
  }
  const untilMs = now + state.config.policy.reservationMs;
  const bookings = withBooking(state.bookings, { from, id, purpose, pid, demand, rssBytes, untilMs });
  const reason = `${state.config.nodeName} has ${runnable.toFixed(1)} runnable and holds room for ${state.config.policy.reservationMs / 1000} s`;
  const next = altered(state, { bookings, own: retold(state.own) });
  return { state: next, decisions: [{ ...reply, granted: true, reason, news: newsFor(next, from, now) }] };
}

function newsFor(state: SchedulerState, asker: number, now: number): readonly WireEntry[] {
  const own = ownEntry(state);
  return own === undefined ? [] : newsOfRoom(state.board, own, asker, now, state.config.policy);
}

function whyRefused(
  state: SchedulerState,
  { purpose, rssBytes, limitRunnable }: ReserveAskedEvent,
  runnable: number,
  config: PolicyConfig,
): Refusal | undefined {
  const {
    bookings,
    own: { sample },
    config: { nodeName },
  } = state;
  const closed = whyClosed(state);

  if (closed !== undefined) return closed;
  if (sample === undefined) return refusal('target-load-unknown', { node: nodeName });
  if (runnable > limitRunnable) return tooMuch(state, runnable, limitRunnable);
  if (purpose === 'move' && inboundMoves(bookings) >= config.maxInbound)
    return refusal('too-many-incoming', { node: nodeName, count: inboundMoves(bookings) });
  const coming = bookings.all.filter(({ phase }) => phase !== 'here').length;
  if (sample.guests + coming >= sample.maxGuests)
    return refusal('guest-limit-reached', {
      node: nodeName,
      guests: sample.guests,
      incoming: coming,
      limit: sample.maxGuests,
    });
  if (missingBytes(sample, 0, config) > 0) return refusal('target-memory-pressure', { node: nodeName });
  const free =
    sample.freeMemoryBytes - reservedBytes(bookings) - leastFreeBytes(sample.totalMemoryBytes, config);
  if (free >= rssBytes * config.memoryMargin) return undefined;
  return refusal('reservation-exceeds-memory', {
    node: nodeName,
    available: bytesText(Math.max(0, free)),
    needed: bytesText(rssBytes * config.memoryMargin),
  });
}

function whyClosed(state: SchedulerState): Refusal | undefined {
  const { nodeName } = state.config;
  const admission = admissionHere(state);
  if (admission === 'blocked') return refusal('target-blocked', { node: nodeName });
  return admission === 'open'
    ? undefined
    : refusal('target-not-accepting', { node: nodeName, state: admission });
}

function tooMuch({ config }: SchedulerState, runnable: number, limitRunnable: number): Refusal {
  return refusal('target-overloaded', { node: config.nodeName, runnable, limit: limitRunnable });
}
