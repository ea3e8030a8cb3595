// The scheduler rule that migrates processes away from an overloaded or slow node, several at a time while
// each migration pays off. The policy chooses the process and the target. The target then grants or refuses a
// reservation.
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

/**
 * Starts as many migrations as the policy chooses and the concurrency limit allows. If none starts, a `note`
 * decision may log the reason.
 */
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
    // After a migration has started, the reason why the rest stay is not worth logging.
    if (!startsMigration(more)) break;
    step = { state: more.state, decisions: [...step.decisions, ...more.decisions] };
  }
  return step;
}

function startsMigration({ decisions }: Step): boolean {
  return decisions.some(({ kind }) => kind === 'reserve' || kind === 'migrate');
}

/** Returns the number of migrations from this node that are in progress or awaiting a reservation. */
export function outboundCount({ activeMigrations, pendingRequests }: SchedulerState): number {
  return (
    activeMigrations.length +
    pendingRequests.reduce((sum, { cause }) => sum + (cause === 'launch' ? 0 : 1), 0)
  );
}

/**
 * Handles the target's reply to a reservation request for a migration. A granted migration starts only if it
 * still pays off at the load in the reply. Otherwise another target is tried, up to `migrationAttempts`
 * targets.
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
  // Requests from eviction.ts (`node-set`) and file-waits.ts (`files`) are not retried immediately. A later
  // decision tries another node, or the same node after the backoff.
  if (request.cause === 'node-set' || request.cause === 'files') return withoutDecisions(next);
  return request.triedNodes.length + 1 < state.config.policy.migrationAttempts
    ? shedOne(next, [...request.triedNodes, request.to], now, rng)
    : withoutDecisions(next);
}

// Starts at most one migration. `triedNodes` are the targets already tried for this migration.
function shedOne(state: SchedulerState, triedNodes: readonly number[], now: number, rng: Rng): Step {
  const policy = getPolicy(state.policyName);
  const { policy: config } = state.config;
  const view = buildClusterView(state);
  const sinceMigrationMs = now - state.lastMigrationAtMs;
  // These conditions are not logged. Most clear within seconds, and would only alternate in the log.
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
