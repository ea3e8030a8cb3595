// A node with more tasks than CPUs sends processes away, several at a time for as long as it pays: the policy
// chooses, the target is asked for room and decides.
import { withChanges, type SchedulerState } from '../state/state';
import type { PendingRequest } from '../state/pending-requests';
import {
  withReservationRefused,
  requestReservation,
  startReservedMigration,
  withoutPendingRequest,
} from './reservations';
import type { MigrateChoice } from '../policies/policy';
import type { ReserveReplyEvent } from '../state/events';
import { withReportedLoad, withMigrationDecided, withMigrationStarted } from './migrations';
import { logCauseOnce, withoutDecisions, type Step } from '../state/step-outcome';
import type { Rng } from '../load-exchange/gossip-peers';
import { getPolicy } from '../policies/registry';
import { buildClusterView } from './cluster-view';

/** Everything that should leave now, as far as may be under way at once; or why nothing does. */
export function shedLoad(state: SchedulerState, now: number, rng: Rng): Step {
  if (!state.balance)
    return logCauseOnce(
      state,
      'balance-off',
      () => `balancing is off on ${state.config.nodeName}, so no process migrates`,
    );
  let step = shedOne(state, [], now, rng);
  while (startsMigration(step)) {
    const more = shedOne(step.state, [], now, rng);
    if (!startsMigration(more)) break; // why the rest stays is no news after a move
    step = { state: more.state, decisions: [...step.decisions, ...more.decisions] };
  }
  return step;
}

function startsMigration({ decisions }: Step): boolean {
  return decisions.some(({ kind }) => kind === 'reserve' || kind === 'migrate');
}

/** Moves out of this node that are under way or asked for. */
export function outboundCount({ activeMigrations, pendingRequests }: SchedulerState): number {
  return (
    activeMigrations.length +
    pendingRequests.reduce((sum, { cause }) => sum + (cause === 'launch' ? 0 : 1), 0)
  );
}

/**
 * The target has answered. A yes counts if the move still pays by what the target has now; after a no another
 * is asked.
 */
export function handleMigrationReply(
  state: SchedulerState,
  request: PendingRequest,
  reply: ReserveReplyEvent,
  now: number,
  rng: Rng,
): Step {
  const { resources } = request;
  const rest = withoutPendingRequest(state, request);
  const isHere = state.processes.some(({ pid }) => pid === resources.pid);
  if (reply.granted && isHere && reply.runnable <= resources.limitRunnable)
    return startReservedMigration(rest, request, reply.runnable + resources.demand, now);
  const next = reply.granted
    ? withReportedLoad(withChanges(rest, { lastMigrationAtMs: -Infinity }), request.to, reply.runnable, now)
    : withReservationRefused(rest, request, reply, now);
  // The next look asks another, or again: this one rests.
  if (request.cause === 'node-set' || request.cause === 'files') return withoutDecisions(next);
  return request.triedNodes.length + 1 < state.config.policy.migrationAttempts
    ? shedOne(next, [...request.triedNodes, request.to], now, rng)
    : withoutDecisions(next);
}

// One process, if any; `before` are the nodes asked for the same move.
function shedOne(state: SchedulerState, triedNodes: readonly number[], now: number, rng: Rng): Step {
  const policy = getPolicy(state.policyName);
  const { policy: config } = state.config;
  const view = buildClusterView(state);
  const sinceMigrationMs = now - state.lastMigrationAtMs;
  // All of these pass by themselves within seconds and would only alternate in a log: no note.
  if (
    view === undefined ||
    !state.balance ||
    outboundCount(state) >= policy.maxOutbound(config) ||
    sinceMigrationMs < policy.spacingMs(true, config)
  )
    return withoutDecisions(state);
  const choice = policy.chooseMigration(view, now, config, rng);
  if (sinceMigrationMs < policy.spacingMs(choice.kind === 'move' && choice.urgent, config))
    return withoutDecisions(state);
  if (choice.kind === 'stay') return logCauseOnce(state, choice.cause, () => choice.reason);
  return policy.reservesFirst && config.reserve
    ? reserveForMigration(state, choice, triedNodes, now)
    : migrateWithoutReservation(state, choice, now);
}

function reserveForMigration(
  state: SchedulerState,
  { candidate, offer, limitRunnable, reason }: MigrateChoice,
  triedNodes: readonly number[],
  now: number,
): Step {
  const { process, demand } = candidate;
  const { entry, runnable } = offer.target;
  const resources = {
    purpose: 'move',
    pid: process.pid,
    demand,
    rssBytes: process.rssBytes,
    limitRunnable,
  } as const;
  return requestReservation(
    state,
    { to: entry.nodeId, resources, cause: 'load', triedNodes, reason },
    runnable + demand,
    now,
  );
}

function migrateWithoutReservation(
  state: SchedulerState,
  { candidate, offer, limitRunnable, reason }: MigrateChoice,
  now: number,
): Step {
  const { process, demand } = candidate;
  const { entry, runnable } = offer.target;
  const decided = withMigrationDecided(
    state,
    { pid: process.pid, target: entry.nodeId, demand, expectedRunnable: runnable + demand },
    now,
  );
  return {
    state: { ...withMigrationStarted(decided, process.pid, entry.nodeId, now), lastCause: undefined },
    decisions: [{ kind: 'migrate', pid: process.pid, target: entry.nodeId, limitRunnable, reason }],
  };
}
