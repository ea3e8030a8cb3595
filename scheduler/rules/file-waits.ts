// The scheduler rule that sends a guest (a migrated process) back to its home node if the guest waits for the
// home's files more than it computes. On the home node, those files are on a local disk. The rule applies
// under every policy while balancing is on.
import { homeOf } from '../../proto/pid';
import { mayRunOn } from '../../proto/node-sets';
import { isFileBound } from '../load/file-waits';
import { estimateDemand } from '../load/local-load';
import type { ProcessSample } from '../load/samples';
import type { ClusterView } from '../policies/view';
import { isBackingOff } from '../state/backoff';
import type { SchedulerState } from '../state/state';
import { withoutDecisions, type Step } from '../state/step-outcome';
import { buildClusterView } from './cluster-view';
import { outboundCount } from './load-shedding';
import { requestReservation } from './reservations';

/**
 * Time after a guest's arrival during which the rule does not apply, because the file cache is still cold.
 */
const CACHE_WARM_UP_MS = 10_000;

/** Requests a reservation on the home node for the first file-bound guest, if there is one. */
export function returnFileBoundGuests(state: SchedulerState, now: number): Step {
  const { processes, balance, config } = state;
  const hasNoRemoteFiles = processes.every(({ fileWaitShare }) => fileWaitShare === undefined);
  if (!balance || hasNoRemoteFiles || outboundCount(state) >= config.policy.maxOutbound)
    return withoutDecisions(state);
  const view = buildClusterView(state);
  const process = view?.processes.find((candidate) => shouldReturnHome(candidate, view, now));
  return view === undefined || process === undefined
    ? withoutDecisions(state)
    : requestReturnHome(state, process, view, now);
}

function requestReturnHome(
  state: SchedulerState,
  process: ProcessSample,
  view: ClusterView,
  now: number,
): Step {
  const { pid, name, rssBytes, fileWaitShare = 0 } = process;
  const home = homeOf(pid) ?? view.nodeId;
  const load = loadOf(process, view);
  const demand = estimateDemand(process, load, view.node);
  const resources = { purpose: 'move', pid, demand, rssBytes, limitRunnable: Infinity } as const;
  const reason = `${pid} (${name}) spends ${formatPercent(fileWaitShare)} of its time on ${view.nodeName} waiting for its home node's files and ${formatPercent(load)} computing, so it migrates home`;
  const runnable = view.loadTable.get(home)?.runnable ?? 0;
  return requestReservation(
    state,
    { to: home, resources, cause: 'files', triedNodes: [], reason },
    runnable + demand,
    now,
  );
}

function shouldReturnHome(process: ProcessSample, view: ClusterView, now: number): boolean {
  const { pid, fileWaitShare, migratable, arrivedAtMs } = process;
  const home = homeOf(pid);
  if (fileWaitShare === undefined || home === undefined || home === view.nodeId) return false;
  return (
    migratable &&
    now - arrivedAtMs >= CACHE_WARM_UP_MS &&
    mayRunOn(process, home) &&
    !view.leaving.has(pid) &&
    !isBackingOff(view.processBackoffs, pid, now) &&
    isFileBound(fileWaitShare, loadOf(process, view))
  );
}

function loadOf({ pid, load }: ProcessSample, { smoothedLoads }: ClusterView): number {
  return Math.max(load, smoothedLoads.get(pid) ?? 0);
}

function formatPercent(share: number): string {
  return `${Math.round(100 * share)} %`;
}
