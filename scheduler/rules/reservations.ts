// The requesting side of reservations. Before a migration or a remote launch, the scheduler asks the target
// to set capacity aside. This module tracks each request until it is granted, refused or timed out.
// admission.ts is the target's side.
import { withChanges, type SchedulerState } from '../state/state';
import type { PendingRequest } from '../state/pending-requests';
import type { ReserveReplyEvent } from '../state/events';
import { expectArrival } from '../state/assumed-load';
import { withPlacementDecided, withMigrationDecided, withMigrationStarted, withRefusal } from './migrations';
import type { Step } from '../state/step-outcome';

/** Amount by which a busy target's assumed load exceeds the request's limit, in runnable threads. */
const MIN_EXCESS = 0.01;

/**
 * Emits a reservation request. `expectedRunnable` is the load that the target is assumed to have after the
 * arrival.
 */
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

/** Returns the request that a reply belongs to, or undefined if the reply is late or unknown. */
export function findPendingRequest(
  state: SchedulerState,
  { from, id }: { readonly from: number; readonly id: number },
): PendingRequest | undefined {
  return state.pendingRequests.find((pending) => pending.id === id && pending.to === from);
}

/** Removes a request that has been answered. */
export function withoutPendingRequest(state: SchedulerState, request: PendingRequest): SchedulerState {
  return withChanges(state, {
    pendingRequests: state.pendingRequests.filter((pending) => pending !== request),
  });
}

/**
 * Records a refused reservation. For `busy`, the target's reported load is recorded, raised to just above the
 * request's limit if necessary, until a newer report arrives. A target that is unreachable or lacks capacity
 * goes into backoff. A target that is too small for a queued job counts as busy, because smaller jobs may fit.
 */
export function withReservationRefused(
  state: SchedulerState,
  { to, resources, placement }: PendingRequest,
  reply: ReserveReplyEvent,
  now: number,
): SchedulerState {
  const { refusalKind = 'busy', runnable } = reply;
  const mayFitOthers =
    refusalKind === 'no-room' && placement?.spec.mode === 'queue' && resources.rssBytes > 0;
  const targetRunnable =
    refusalKind === 'busy' || mayFitOthers
      ? Math.max(runnable, resources.limitRunnable + MIN_EXCESS)
      : undefined;
  const pid = resources.purpose === 'launch' ? 0 : resources.pid;
  return withRefusal(
    withChanges(state, { lastMigrationAtMs: -Infinity }),
    { pid, target: to, refusalKind, targetRunnable },
    now,
  );
}

/** Emits the `migrate` decision for a granted reservation. */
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
