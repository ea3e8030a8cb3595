// Updates the scheduler's state when a process on this node exits, without waiting for the next sample.
import { withChanges, type SchedulerState } from '../state/state';
import { pruneBackoffs } from '../state/backoff';
import type { ExitedEvent } from '../state/events';
import { cancelArrival } from '../state/assumed-load';
import { withDepartureDecided, withoutProcess } from '../load/local-load';
import { leavingPids } from './cluster-view';

/**
 * Removes an exited process's load, retry backoff, reservation on this node and pending reservation requests.
 * Also takes back the load that the scheduler had added, in anticipation, to the targets of those requests. A
 * migration in progress is left alone, because it reports its own result.
 */
export function withoutExitedProcess(state: SchedulerState, { pid }: ExitedEvent): SchedulerState {
  const process = state.processes.find((item) => item.pid === pid);
  const isLeaving = leavingPids(state).has(pid);
  const localLoad = withoutProcess(
    isLeaving ? state.localLoad : withDepartureDecided(state.localLoad, process),
    process,
  );
  const reservations = {
    ...state.reservations,
    all: state.reservations.all.filter(
      (reservation) => reservation.phase !== 'here' || reservation.pid !== pid || pid === 0,
    ),
  };
  const canceled = state.pendingRequests.filter(
    ({ cause, resources }) => cause !== 'launch' && resources.pid === pid,
  );
  return withChanges(state, {
    localLoad,
    reservations,
    processes: state.processes.filter((item) => item.pid !== pid),
    processBackoffs: pruneBackoffs(state.processBackoffs, (other) => other !== pid),
    pendingRequests: state.pendingRequests.filter((item) => !canceled.includes(item)),
    assumedLoads: canceled.reduce((remaining, { to }) => cancelArrival(remaining, to), state.assumedLoads),
  });
}

/**
 * Returns the PIDs that the scheduler still tracks although the processes have exited unnoticed. Processes
 * that are migrating away and programs that are being placed are not included.
 */
export function findUnnoticedExits(
  { processBackoffs, pendingRequests, reservations, activeMigrations }: SchedulerState,
  isPresent: (pid: number) => boolean,
): readonly number[] {
  if (processBackoffs.size + pendingRequests.length + reservations.all.length === 0) return [];
  const trackedPids = [
    ...processBackoffs.keys(),
    ...pendingRequests.flatMap(({ cause, resources }) => (cause === 'launch' ? [] : [resources.pid])),
    ...reservations.all.flatMap(({ phase, pid }) => (phase === 'here' ? [pid] : [])),
  ];
  return [...new Set(trackedPids)].filter(
    (pid) => pid !== 0 && !isPresent(pid) && !activeMigrations.some((migration) => migration.pid === pid),
  );
}
