// Questions for room and what becomes of them: granted, refused, or never answered.
import { withChanges, type SchedulerState } from '../state/state';
import type { PendingRequest } from '../state/pending-requests';
import type { ReserveReplyEvent } from '../state/events';
import { expectArrival } from '../state/assumed-load';
import { withPlacementDecided, withMigrationDecided, withMigrationStarted, withRefusal } from './migrations';
import type { Step } from '../state/step-outcome';

/** So much above the limit counts as above it. */
const MIN_EXCESS = 0.01;

/** Asks a node; `runnableThen` is what it then has, as far as we know. */
export function requestReservation(
  state: SchedulerState,
  request: Omit<PendingRequest, 'id' | 'sentAtMs'>,
  expectedRunnable: number,
  now: number,
): Step {
  const id = state.nextId;
  const { to, resources } = request;
  const next = withChanges(state, {
    nextId: id + 1,
    pendingRequests: [...state.pendingRequests, { ...request, id, sentAtMs: now }],
  });
  const departure = { pid: resources.pid, target: to, demand: resources.demand, expectedRunnable };
  return {
    state:
      resources.purpose === 'move'
        ? withMigrationDecided(next, departure, now)
        : withPlacementDecided(next, departure),
    decisions: [{ kind: 'reserve', to, id, ...resources }],
  };
}

/** The question an answer belongs to; undefined: it came too late, or is none of ours. */
export function findPendingRequest(
  state: SchedulerState,
  { from, id }: { readonly from: number; readonly id: number },
): PendingRequest | undefined {
  return state.pendingRequests.find((pending) => pending.id === id && pending.to === from);
}

/** The state without a question that was answered. */
export function withoutPendingRequest(state: SchedulerState, request: PendingRequest): SchedulerState {
  return withChanges(state, {
    pendingRequests: state.pendingRequests.filter((pending) => pending !== request),
  });
}

/**
 * The state after a no. A node that says how much it has is believed, one that is busy otherwise counts as
 * full until it is heard of again, one without an answer or room is left alone for a while.
 */
export function withReservationRefused(
  state: SchedulerState,
  { to, resources }: PendingRequest,
  reply: ReserveReplyEvent,
  now: number,
): SchedulerState {
  const { refusalKind = 'busy', runnable } = reply;
  const targetRunnable =
    refusalKind === 'busy' ? Math.max(runnable, resources.limitRunnable + MIN_EXCESS) : undefined;
  const pid = resources.purpose === 'launch' ? 0 : resources.pid;
  return withRefusal(
    withChanges(state, { lastMigrationAtMs: -Infinity }),
    { pid, target: to, refusalKind, targetRunnable },
    now,
  );
}

/** A move begins on a reservation. */
export function startReservedMigration(
  state: SchedulerState,
  request: PendingRequest,
  expectedRunnable: number,
  now: number,
): Step {
  const { to, id, resources, reason } = request;
  const next = withChanges(state, {
    assumedLoads: expectArrival(state.assumedLoads, to, expectedRunnable),
    lastCause: undefined,
  });
  return {
    state: withMigrationStarted(next, resources.pid, to, now),
    decisions: [
      {
        kind: 'migrate',
        pid: resources.pid,
        target: to,
        limitRunnable: resources.limitRunnable,
        reason,
        reservation: id,
        forFiles: request.cause === 'files',
      },
    ],
  };
}
