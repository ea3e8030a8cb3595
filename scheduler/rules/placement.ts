// Placement: decides on which node a new program starts. This rule runs on the program's home node. The
// policy proposes a node, and that node grants or refuses a reservation. The program starts at home after too
// many refusals or one missing reply, because a user is waiting.
import { withChanges, type SchedulerState } from '../state/state';
import { mayRunOn } from '../../proto/node-sets';
import type { PendingRequest } from '../state/pending-requests';
import { withReservationRefused, requestReservation, withoutPendingRequest } from './reservations';
import { withLocalLaunch } from '../state/reservation-ledger';
import type { PlacementChoice, Policy } from '../policies/policy';
import type { PlaceEvent, ReserveReplyEvent } from '../state/events';
import { withReportedLoad } from './migrations';
import type { Step } from '../state/step-outcome';
import { withNextSeq } from '../load/local-load';
import type { Rng } from '../load-exchange/gossip-peers';
import { BALANCE } from '../policies/balance';
import { getPolicy } from '../policies/registry';
import type { PlacementSpec } from '../state/requests';
import { assumedRunnableOf } from '../policies/targets';
import { chooseQueueNode, listQueueNodes } from '../queue/placement';
import type { QueueNode } from '../queue/types';
import { NO_NODE } from '../state/decisions';
import type { ClusterView } from '../policies/view';
import { buildClusterView } from './cluster-view';

/**
 * A local launch counts as load until a sample shows the program, but at most for this long. Many programs
 * exit before they are sampled.
 */
const UNSAMPLED_LAUNCH_TTL_MS = 2_500;

/**
 * Starts the placement of a new program. The `placed` decision follows immediately or after reservation
 * replies.
 */
export function placeProgram(state: SchedulerState, { id, spec }: PlaceEvent, now: number, rng: Rng): Step {
  return tryNextNode(state, { id, spec }, [], now, rng);
}

/**
 * Handles a node's reply to a reservation request for a new program. A grant places the program on that node.
 * After a refusal, the next node is tried.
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
    // A refusal arrives quickly, but after a timeout the user has waited long enough, so start the program
    // locally.
    const isUnreachable =
      reply.refusalKind === 'unreachable' &&
      placement.spec.mode !== 'queue' &&
      mayRunOn(placement.spec, state.config.nodeId);
    if (isUnreachable)
      return placeAtHome(
        refused,
        placement,
        `${state.loadTable.get(to)?.name ?? `node ${to}`} did not answer the reservation request: launching locally`,
        now,
      );
    const isOverloaded = reply.runnable > resources.limitRunnable;
    const retry = isOverloaded ? placement : ({ ...placement, isRejected: true } as const);
    return tryNextNode(refused, retry, [...triedNodes, to], now, rng);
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
  const { id, spec, isRejected } = placement;
  const view = buildClusterView(state);
  const policy = placementPolicy(state, spec);
  if (view === undefined)
    return placeAtHome(
      state,
      placement,
      `${state.config.nodeName} does not know its own load yet: launching locally`,
      now,
    );
  const choice = chooseNode(state, view, spec, triedNodes, now, rng);
  if (choice === undefined)
    return {
      state,
      decisions: [{ kind: 'placed', id, nodeId: NO_NODE, isRejected, reason: 'no CPU is free' }],
    };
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

function chooseNode(
  state: SchedulerState,
  view: ClusterView,
  spec: PlacementSpec,
  triedNodes: readonly number[],
  now: number,
  rng: Rng,
): PlacementChoice | undefined {
  if (spec.mode === 'queue') return chooseQueueNode(view, spec, triedNodes, now, state.config.policy, rng);
  // An explicit request for the best node counts as a manual migration, which is allowed even if balancing
  // is off or the node's `stay` or `lstay` switch pins processes.
  const pinnedReason = spec.mode === 'best' ? undefined : localOnlyReason(state);
  return pinnedReason === undefined
    ? placementPolicy(state, spec).choosePlacement(view, spec, triedNodes, now, state.config.policy, rng)
    : { kind: 'home', reason: `${pinnedReason}: launching locally` };
}

/** Returns the nodes that the queue may use. Like `--best`, `--queue` is explicit, and works without balancing. */
export function queueNodesOf(state: SchedulerState, now: number): QueueNode[] {
  const view = buildClusterView(state);
  const nodes = view === undefined ? [] : listQueueNodes(view, now, state.config.policy);
  return nodes.flatMap((node) => {
    if (node.id !== state.config.nodeId) return [node];
    return state.admission === 'draining' ? [] : [{ ...node, isBlocked: state.switches.block }];
  });
}

/** Returns why programs start only on this node unless the user asks otherwise, or undefined. */
export function localOnlyReason({
  balance,
  switches,
  config: { nodeName },
}: SchedulerState): string | undefined {
  if (!balance) return `balancing is off on ${nodeName}`;
  return switches.stay || switches.lstay
    ? `${nodeName} pins its processes (${switches.stay ? 'stay' : 'lstay'})`
    : undefined;
}

// A request for the best node is explicit, like `migrate PID balance`. If the current policy never places
// programs remotely, the `balance` policy handles the request.
function placementPolicy({ policyName }: SchedulerState, { mode }: PlacementSpec): Policy {
  const policy = getPolicy(policyName);
  return mode !== 'auto' && !policy.placesRemotely ? BALANCE : policy;
}

// A local launch counts as load immediately, so that the next placement takes it into account.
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
