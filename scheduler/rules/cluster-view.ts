// Derives the `ClusterView`, on which the scheduling policies and rules base their decisions, from the
// scheduler's state.
import { reservedRunnable } from '../state/reservation-ledger';
import { sustainedLoad } from '../load/load';
import { pinningSwitch, type NodeSwitches } from '../config/node-switches';
import type { ProcessSample } from '../load/samples';
import { stayingRunnable } from '../load/local-load';
import { statusOf, type SchedulerState } from '../state/state';
import type { ClusterView } from '../policies/view';

const NO_PIDS: ReadonlySet<number> = new Set();

/** Returns the PIDs of processes that are migrating away or awaiting a reservation to do so. */
export function leavingPids({ pendingRequests, activeMigrations }: SchedulerState): ReadonlySet<number> {
  if (activeMigrations.length === 0 && pendingRequests.length === 0) return NO_PIDS;
  return new Set([
    ...activeMigrations.map(({ pid }) => pid),
    ...pendingRequests.flatMap(({ cause, resources }) => (cause === 'launch' ? [] : [resources.pid])),
  ]);
}

/** Returns this node's runnable threads, excluding processes that are leaving. */
export function remainingRunnable(state: SchedulerState): number {
  const leaving = leavingPids(state);
  return leaving.size === 0
    ? state.localLoad.currentRunnable
    : stayingRunnable(state.localLoad, state.processes, (pid) => leaving.has(pid));
}

/**
 * Returns the load that an additional process would find on this node: the remaining load plus the reserved
 * load.
 */
export function projectLocalRunnable(state: SchedulerState): number {
  return remainingRunnable(state) + reservedRunnable(state.reservations);
}

/** Builds the view for one decision. Returns undefined before the first sample. */
export function buildClusterView(state: SchedulerState): ClusterView | undefined {
  const { localLoad, config } = state;
  if (localLoad.sample === undefined) return undefined;
  const staying = remainingRunnable(state);
  return {
    nodeId: config.nodeId,
    nodeName: config.nodeName,
    node:
      localLoad.currentRunnable === localLoad.sample.runnable
        ? localLoad.sample
        : { ...localLoad.sample, runnable: localLoad.currentRunnable },
    meanRunnable: localLoad.meanRunnable,
    sustainedRunnable: sustainedLoad(localLoad.previousRunnable, staying),
    projectedRunnable: staying + reservedRunnable(state.reservations),
    lastPlacementAtMs: state.lastPlacementAtMs,
    lastChosenNode: state.lastChosenNode,
    processes: applyStaySwitches(state.processes, state.switches, config),
    smoothedLoads: state.smoothedLoads,
    processBackoffs: state.processBackoffs,
    leaving: leavingPids(state),
    loadTable: state.loadTable,
    members: { get: (nodeId) => statusOf(state, nodeId) },
    assumedLoads: state.assumedLoads,
    roundTripTimes: state.roundTripTimes,
    nodeBackoffs: state.nodeBackoffs,
  };
}

// Marks processes as not migratable if a node switch keeps them here: `stay` pins all processes, and `lstay`
// pins the local processes. Every rule then respects the switches.
function applyStaySwitches(
  processes: readonly ProcessSample[],
  switches: NodeSwitches,
  { nodeId, nodeName }: { readonly nodeId: number; readonly nodeName: string },
): readonly ProcessSample[] {
  if (!switches.stay && !switches.lstay) return processes;
  return processes.map((process) => {
    const name = pinningSwitch(switches, nodeId, process.pid);
    return name === undefined
      ? process
      : { ...process, migratable: false, blockedReason: `pinned to ${nodeName} (${name})` };
  });
}
