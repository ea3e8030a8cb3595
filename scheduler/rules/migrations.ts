// Tracks a migration in the source node's scheduler state, from the decision through the start to the result.
// Failures put the process or the target into backoff.
import { withChanges, type SchedulerState } from '../state/state';
import { afterRefusal, afterSuccess } from '../state/backoff';
import type { MigrationFinishedEvent } from '../state/events';
import { cancelArrival, expectArrival, withReportedRunnable, settleArrival } from '../state/assumed-load';
import { withReducedMean, withDepartureDecided, withoutProcess } from '../load/local-load';
import type { ProcessSample } from '../load/samples';

/**
 * Refusal kinds that say more about the target than about the process, and so put the target into backoff.
 */
const NODE_BACKOFF_KINDS: ReadonlySet<string> = new Set(['unreachable', 'busy', 'no-room']);
/**
 * Refusal kinds that do not put the process into backoff, because another target may accept the process.
 * `busy` is not listed: an overloaded target reports its load instead, so a plain `busy` means that the
 * process was busy. Retrying that process would delay other processes.
 */
const NO_PROCESS_BACKOFF_KINDS: ReadonlySet<string> = new Set(['unreachable']);

/**
 * A decision to send a process to a target. `demand` is the process's runnable threads, and
 * `expectedRunnable` is the target's load after the arrival.
 */
export interface Departure {
  readonly pid: number;
  readonly target: number;
  readonly demand: number;
  readonly expectedRunnable: number;
}

/**
 * Records a decision to migrate a process or to request a reservation for it. The target counts as more
 * loaded until a later load report replaces the assumption.
 */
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

/** Records a decision to start a program on another node, so that the target counts as more loaded. */
export function withPlacementDecided(
  state: SchedulerState,
  { target, expectedRunnable }: Departure,
): SchedulerState {
  return withChanges(state, {
    assumedLoads: expectArrival(state.assumedLoads, target, expectedRunnable),
    lastChosenNode: target,
  });
}

/** Records the load that a target has reported directly, in a reply. */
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

/** Records the start of a migration. */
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

/** Records the start of a migration that this scheduler did not decide, such as a manual migration. */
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

/** Records the success or failure of a migration. Results of untracked migrations are accepted too. */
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

/**
 * Treats migrations that have exceeded `migrationTimeoutMs` as failed, so that a lost result cannot block
 * load balancing.
 */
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

/**
 * Records that a target refused or did not reply. If the target reported its load (`targetRunnable`), only
 * that load is recorded. Otherwise `refusalKind` determines whether the process, the target or both go into
 * backoff.
 */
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

// Clears `lastMigrationAtMs`, because a failed migration causes no load change that the scheduler must wait
// for. The scheduler may then try another target at its next load sample.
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
