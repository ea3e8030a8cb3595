// Admission control on the target node: decides whether to grant a reservation or accept an incoming process.
// Sources decide from load reports that may be a second old, so without this check many sources would send
// processes to the same idle node at once.
import { withChanges, localAdmission, buildSelfEntry, type SchedulerState } from '../state/state';
import { formatRefusal, ok, refusal, refused, type Refusal, type Result } from '../../proto/errors';
import { homeOf } from '../../proto/pid';
import type { WireEntry } from '../load-exchange/types';
import { findReservation, withReservation, inboundCount, reservedBytes } from '../state/reservation-ledger';
import type { PolicyConfig } from '../config/config';
import type { ReserveRequestEvent } from '../state/events';
import { memoryReserveBytes, memoryDeficitBytes } from '../load/memory';
import type { Step } from '../state/step-outcome';
import { withNextSeq } from '../load/local-load';
import { formatBytes } from '../state/format';
import { capacityHints } from '../load-exchange/capacity-hints';
import { projectLocalRunnable } from './cluster-view';
import { isOwnerClaim, whyOverGuestCap } from './owner';

/**
 * Decides whether this node accepts an incoming process now. After an ok result, the caller must immediately
 * send the `arriving` event to the scheduler.
 *
 * @param limitRunnable the highest local load at which to accept a process that has no reservation and does
 *   not come from a node that was asked for work; undefined ignores the load, as for a manual migration
 * @param from the ID of the source node
 */
export function acceptArrival(
  state: SchedulerState,
  limitRunnable: number | undefined,
  pid = 0,
  from?: number,
): Result<undefined> {
  const { config } = state;
  // A process that returns to its home node is not a guest, and is accepted even if the node accepts no
  // guests. A draining node must accept its own processes, because it takes them along if it leaves the
  // cluster.
  const closed = homeOf(pid) === config.nodeId ? undefined : closedReason(state);
  if (closed !== undefined) return refused(closed);
  const isExpected =
    findReservation(state.reservations, pid) !== undefined ||
    (from !== undefined && state.stealing.pending?.to === from);
  const runnable = projectLocalRunnable(state);
  if (limitRunnable === undefined || isExpected || runnable <= limitRunnable) return ok(undefined);
  return refused({ ...overLimitReason(state, runnable, limitRunnable), facts: { runnable } });
}

/**
 * Grants or refuses a reservation. A granted reservation counts as load immediately, until the process
 * arrives or the reservation expires.
 */
export function handleReserveRequest(state: SchedulerState, event: ReserveRequestEvent, now: number): Step {
  const { from, id, purpose, pid, demand, rssBytes } = event;
  const runnable = projectLocalRunnable(state);
  const rejection = findRejection(state, event, runnable, state.config.policy);
  const reply = { kind: 'reserve-reply', to: from, id, runnable } as const;
  if (rejection !== undefined) {
    const refusalKind = rejection.kind === 'no-room' ? 'no-room' : 'busy';
    const reason = formatRefusal(rejection);
    return {
      state,
      decisions: [{ ...reply, granted: false, refusalKind, reason, hints: hintsFor(state, from, now) }],
    };
  }
  const expiresAtMs = now + state.config.policy.reservationMs;
  const reservations = withReservation(state.reservations, {
    from,
    id,
    purpose,
    pid,
    demand,
    rssBytes,
    expiresAtMs,
  });
  const reason = `${state.config.nodeName} has ${runnable.toFixed(1)} runnable and reserves capacity for ${state.config.policy.reservationMs / 1000} s`;
  const next = withChanges(state, { reservations, localLoad: withNextSeq(state.localLoad) });
  return { state: next, decisions: [{ ...reply, granted: true, reason, hints: hintsFor(next, from, now) }] };
}

function hintsFor(state: SchedulerState, requester: number, now: number): readonly WireEntry[] {
  const selfEntry = buildSelfEntry(state);
  return selfEntry === undefined
    ? []
    : capacityHints(state.loadTable, selfEntry, requester, now, state.config.policy);
}

function findRejection(
  state: SchedulerState,
  { purpose, pid, rssBytes, limitRunnable }: ReserveRequestEvent,
  runnable: number,
  config: PolicyConfig,
): Refusal | undefined {
  const {
    reservations,
    localLoad: { sample },
    config: { nodeName },
  } = state;
  const closed = closedReason(state);

  if (closed !== undefined) return closed;
  if (sample === undefined) return refusal('target-load-unknown', { node: nodeName });
  if (runnable > limitRunnable) return overLimitReason(state, runnable, limitRunnable);
  if (purpose === 'move' && inboundCount(reservations) >= config.maxInbound)
    return refusal('too-many-incoming', { node: nodeName, count: inboundCount(reservations) });
  const incoming = reservations.all.filter(({ phase }) => phase !== 'here').length;
  if (sample.guests + incoming >= sample.maxGuests)
    return refusal('guest-limit-reached', {
      node: nodeName,
      guests: sample.guests,
      incoming,
      limit: sample.maxGuests,
    });
  const overCap = whyOverGuestCap(
    nodeName,
    sample.admissibleGuestBytes,
    reservedBytes(reservations) + rssBytes,
  );
  if (overCap !== undefined && homeOf(pid) !== state.config.nodeId) return overCap;
  if (memoryDeficitBytes(sample, 0, config) > 0) return refusal('target-memory-pressure', { node: nodeName });
  const free =
    sample.freeMemoryBytes -
    reservedBytes(reservations) -
    memoryReserveBytes(sample.totalMemoryBytes, config);
  if (free >= rssBytes * config.memoryMargin) return undefined;
  return refusal('reservation-exceeds-memory', {
    node: nodeName,
    available: formatBytes(Math.max(0, free)),
    needed: formatBytes(rssBytes * config.memoryMargin),
  });
}

function closedReason(state: SchedulerState): Refusal | undefined {
  const { nodeName } = state.config;
  const admission = localAdmission(state);
  if (admission === 'blocked') return refusal('target-blocked', { node: nodeName });
  if (isOwnerClaim(admission)) return refusal('target-in-use', { node: nodeName });
  return admission === 'open'
    ? undefined
    : refusal('target-not-accepting', { node: nodeName, state: admission });
}

function overLimitReason({ config }: SchedulerState, runnable: number, limitRunnable: number): Refusal {
  return refusal('target-overloaded', { node: config.nodeName, runnable, limit: limitRunnable });
}
