// Where a program that is about to start is born: the policy says which node to ask, that node decides. After
// the tries, or without an answer, it is born at home, for somebody waits for it.
import { withChanges, type SchedulerState } from '../state/state';
import { mayRunOn } from '../../proto/node-sets';
import type { PendingRequest } from '../state/pending-requests';
import { withReservationRefused, requestReservation, withoutPendingRequest } from './reservations';
import { withLocalLaunch } from '../state/reservation-ledger';
import type { Policy } from '../policies/policy';
import type { PlaceEvent, ReserveReplyEvent } from '../state/events';
import { withReportedLoad } from './migrations';
import type { Step } from '../state/step-outcome';
import { withNextSeq } from '../load/local-load';
import type { Rng } from '../load-exchange/gossip-peers';
import { BALANCE } from '../policies/balance';
import { getPolicy } from '../policies/registry';
import type { PlacementSpec } from '../state/requests';
import { assumedRunnableOf } from '../policies/targets';
import { buildClusterView } from './cluster-view';

/**
 * A birth counts as load here until the samples show it, or for so many ms: many programs end before they are
 * sampled.
 */
const UNSAMPLED_LAUNCH_TTL_MS = 2_500;

/** A program is about to start. */
export function placeProgram(state: SchedulerState, { id, spec }: PlaceEvent, now: number, rng: Rng): Step {
  return tryNextNode(state, { id, spec }, [], now, rng);
}

/**
 * The node has answered. A yes counts if it is still better there by what the node has now; after a no
 * another is asked.
 */
export function handlePlacementReply(
  state: SchedulerState,
  request: PendingRequest,
  reply: ReserveReplyEvent,
  now: number,
  rng: Rng,
): Step {
  const { placement, resources, to, id, triedNodes, reason } = request;
  if (placement === undefined) throw new Error('a launch reservation has no placement request');
  const rest = withoutPendingRequest(state, request);
  if (!reply.granted) {
    const refused = withReservationRefused(rest, request, reply, now);
    // Whoever starts the program has waited for a silence long enough; a no takes a moment.
    const isUnreachable =
      reply.refusalKind === 'unreachable' && mayRunOn(placement.spec, state.config.nodeId);
    if (isUnreachable)
      return placeAtHome(
        refused,
        placement,
        `${state.loadTable.get(to)?.name ?? `node ${to}`} did not answer the reservation request: launching locally`,
        now,
      );
    return tryNextNode(refused, placement, [...triedNodes, to], now, rng);
  }
  const next = withReportedLoad(rest, to, reply.runnable + resources.demand, now);
  return {
    state: next,
    decisions: [
      {
        kind: 'placed',
        id: placement.id,
        nodeId: to,
        reservation: id,
        limitRunnable: resources.limitRunnable,
        reason,
      },
    ],
  };
}

function tryNextNode(
  state: SchedulerState,
  placement: NonNullable<PendingRequest['placement']>,
  triedNodes: readonly number[],
  now: number,
  rng: Rng,
): Step {
  const { id, spec } = placement;
  const view = buildClusterView(state);
  const policy = placementPolicy(state, spec);
  if (view === undefined)
    return placeAtHome(
      state,
      placement,
      `${state.config.nodeName} does not know its own load yet: launching locally`,
      now,
    );
  const pinnedReason = spec.mode === 'best' ? undefined : localOnlyReason(state); // who asks for it moves it by hand
  const choice =
    pinnedReason === undefined
      ? policy.choosePlacement(view, spec, triedNodes, now, state.config.policy, rng)
      : ({ kind: 'home', reason: `${pinnedReason}: launching locally` } as const);
  if (choice.kind === 'home') return placeAtHome(state, placement, choice.reason, now);
  const { target, limitRunnable, reason } = choice;
  const expectedRunnable = assumedRunnableOf(view, target) + 1;
  const resources = {
    purpose: 'launch',
    pid: spec.pid ?? 0,
    demand: 1,
    rssBytes: spec.rssBytes,
    limitRunnable,
  } as const;
  if (policy.reservesFirst && state.config.policy.reserve)
    return requestReservation(
      state,
      { to: target, resources, cause: 'launch', placement, triedNodes, reason },
      expectedRunnable,
      now,
    );
  return {
    state: withReportedLoad(state, target, expectedRunnable, now),
    decisions: [{ kind: 'placed', id, nodeId: target, limitRunnable, reason }],
  };
}

function localOnlyReason({ balance, switches, config: { nodeName } }: SchedulerState): string | undefined {
  if (!balance) return `balancing is off on ${nodeName}`;
  return switches.stay || switches.lstay
    ? `${nodeName} pins its processes (${switches.stay ? 'stay' : 'lstay'})`
    : undefined;
}

// Who asks for the best node has asked for it, as whoever says `migrate PID balance`: that nothing is born
// away by itself does not count then.
function placementPolicy({ policyName }: SchedulerState, { mode }: PlacementSpec): Policy {
  const policy = getPolicy(policyName);
  return mode === 'best' && !policy.placesRemotely ? BALANCE : policy;
}

// What is born here is load at once, so that the next birth sees it.
function placeAtHome(
  state: SchedulerState,
  { id, spec }: NonNullable<PendingRequest['placement']>,
  reason: string,
  now: number,
): Step {
  const reservations = withLocalLaunch(
    state.reservations,
    spec.pid ?? 0,
    spec.rssBytes,
    now + UNSAMPLED_LAUNCH_TTL_MS,
  );
  const { nodeId } = state.config;
  return {
    state: withChanges(state, {
      reservations,
      localLoad: withNextSeq(state.localLoad, 1),
      lastChosenNode: nodeId,
    }),
    decisions: [{ kind: 'placed', id, nodeId, reason }],
  };
}
