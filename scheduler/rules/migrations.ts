// The life of a move as the deciding node sees it: decided, under way, ended.
import { withChanges, type SchedulerState } from '../state/state';
import { afterRefusal, afterSuccess } from '../state/backoff';
import type { MigrationFinishedEvent } from '../state/events';
import { cancelArrival, expectArrival, withReportedRunnable, settleArrival } from '../state/assumed-load';
import { withReducedMean, withDepartureDecided, withoutProcess } from '../load/local-load';
import type { ProcessSample } from '../load/samples';

/** Refusals that tell more about the target than about the process. */
const NODE_BACKOFF_KINDS: ReadonlySet<string> = new Set(['unreachable', 'busy', 'no-room']);
/**
 * Refusals after which this process might fare well elsewhere. Not `busy`: a target that is full says how
 * full, so it was the process that was busy, and tried again it would keep others waiting.
 */
const NO_PROCESS_BACKOFF_KINDS: ReadonlySet<string> = new Set(['unreachable']);

/** What was decided: who goes where, with which demand, and what the target has then. */
export interface Departure {
  readonly pid: number;
  readonly target: number;
  readonly demand: number;
  readonly expectedRunnable: number;
}

/** The state after deciding on a move or asking for one: the target counts as fuller, until news says so. */
export function withMigrationDecided(
  state: SchedulerState,
  { pid, target, demand, expectedRunnable }: Departure,
  now: number,
): SchedulerState {
  return withChanges(state, {
    lastMigrationAtMs: now,
    assumedLoads: expectArrival(state.assumedLoads, target, expectedRunnable),
    localLoad: withReducedMean(withDepartureDecided(state.localLoad, findProcess(state, pid)), demand),
    lastChosenNode: target,
  });
}

/** The state after deciding that a program is born elsewhere, or asking for that. */
export function withPlacementDecided(
  state: SchedulerState,
  { target, expectedRunnable }: Departure,
): SchedulerState {
  return withChanges(state, {
    assumedLoads: expectArrival(state.assumedLoads, target, expectedRunnable),
    lastChosenNode: target,
  });
}

/** The state after learning what a node has, by its own word. */
export function withReportedLoad(
  state: SchedulerState,
  target: number,
  runnable: number,
  now: number,
): SchedulerState {
  return withChanges(state, {
    assumedLoads: withReportedRunnable(state.assumedLoads, target, runnable, now),
  });
}

/** The state after a move that was decided on has begun. */
export function withMigrationStarted(
  state: SchedulerState,
  pid: number,
  target: number,
  now: number,
): SchedulerState {
  const others = state.activeMigrations.filter((migration) => migration.pid !== pid);
  return withChanges(state, {
    activeMigrations: [...others, { pid, target, startedAtMs: now }],
    lastMigrationAtMs: now,
  });
}

/** The state after a move of someone else's deciding has begun. */
export function withExternalMigration(
  state: SchedulerState,
  pid: number,
  target: number,
  now: number,
): SchedulerState {
  if (state.activeMigrations.some((migration) => migration.pid === pid)) return state;
  return withMigrationStarted(
    withChanges(state, { localLoad: withDepartureDecided(state.localLoad, findProcess(state, pid)) }),
    pid,
    target,
    now,
  );
}

/** The state after a move has ended, well or not. Reports of moves we know nothing of are taken as well. */
export function withMigrationFinished(
  state: SchedulerState,
  event: MigrationFinishedEvent,
  now: number,
): SchedulerState {
  const activeMigrations = state.activeMigrations.filter(({ pid }) => pid !== event.pid);
  return event.ok
    ? withMigrationSucceeded(withChanges(state, { activeMigrations }), event, now)
    : withMigrationFailed(withChanges(state, { activeMigrations }), event, now);
}

/** The state with moves that have taken too long written off, so that a lost report cannot stop balancing. */
export function expireMigrations(state: SchedulerState, now: number): SchedulerState {
  const timedOut = state.activeMigrations.filter(
    ({ startedAtMs }) => now - startedAtMs >= state.config.policy.migrationTimeoutMs,
  );
  return timedOut.reduce(
    (before, { pid, target }) =>
      withMigrationFinished(before, { kind: 'migration-finished', pid, target, ok: false }, now),
    state,
  );
}

/** The state after a target has refused, or has not answered: what is held against whom. */
export function withRefusal(
  state: SchedulerState,
  {
    pid,
    target,
    refusalKind,
    targetRunnable,
  }: {
    readonly pid: number;
    readonly target: number;
    readonly refusalKind: string;
    readonly targetRunnable?: number | undefined;
  },
  now: number,
): SchedulerState {
  const { policy } = state.config;
  if (targetRunnable !== undefined) return withReportedLoad(state, target, targetRunnable, now);
  return withChanges(state, {
    assumedLoads: cancelArrival(state.assumedLoads, target),
    processBackoffs:
      NO_PROCESS_BACKOFF_KINDS.has(refusalKind) || pid === 0
        ? state.processBackoffs
        : afterRefusal(state.processBackoffs, pid, target, now, policy),
    nodeBackoffs: NODE_BACKOFF_KINDS.has(refusalKind)
      ? afterRefusal(state.nodeBackoffs, target, target, now, policy)
      : state.nodeBackoffs,
  });
}

function withMigrationSucceeded(
  state: SchedulerState,
  { pid, target }: MigrationFinishedEvent,
  now: number,
): SchedulerState {
  return withChanges(state, {
    assumedLoads: settleArrival(state.assumedLoads, target, now + state.config.policy.settleMs),
    processBackoffs: afterSuccess(state.processBackoffs, pid),
    nodeBackoffs: afterSuccess(state.nodeBackoffs, target),
    localLoad: withoutProcess(state.localLoad, findProcess(state, pid)),
    processes: state.processes.filter((process) => process.pid !== pid),
  });
}

function findProcess({ processes }: SchedulerState, pid: number): ProcessSample | undefined {
  return processes.find((process) => process.pid === pid);
}

// Nothing was moved, so there is no effect to wait for: the next sample may try another target.
function withMigrationFailed(
  state: SchedulerState,
  { pid, target, refusalKind = 'failed', targetRunnable }: MigrationFinishedEvent,
  now: number,
): SchedulerState {
  return withRefusal(
    withChanges(state, { lastMigrationAtMs: -Infinity }),
    { pid, target, refusalKind, targetRunnable },
    now,
  );
}
