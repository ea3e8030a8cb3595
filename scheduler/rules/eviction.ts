// The scheduler rule that evicts processes whose node sets (the allow and deny lists set by a user) exclude
// this node. While balancing is on, such a process migrates to an allowed node under every policy and
// regardless of gain, because the user requested the restriction.
import { mayRunOn } from '../../proto/node-sets';
import { requestReservation } from './reservations';
import { balanceTargets, hasMemoryFor, leastLoaded } from '../policies/balance-targets';
import { isBackingOff } from '../state/backoff';
import { withoutDecisions, type Step } from '../state/step-outcome';
import { estimateDemand } from '../load/local-load';
import type { Rng } from '../load-exchange/gossip-peers';
import type { ProcessSample } from '../load/samples';
import { outboundCount } from './load-shedding';
import type { SchedulerState } from '../state/state';
import type { ClusterView } from '../policies/view';
import { buildClusterView } from './cluster-view';

/** Requests a reservation for the first process that must leave and has a possible target. */
export function evictDisallowed(state: SchedulerState, now: number, rng: Rng): Step {
  const { policy: config, nodeId } = state.config;
  if (
    !state.balance ||
    state.processes.every((process) => mayRunOn(process, nodeId)) ||
    outboundCount(state) >= config.maxOutbound
  )
    return withoutDecisions(state);
  const view = buildClusterView(state);
  if (view === undefined) return withoutDecisions(state);
  const targets = balanceTargets(view, now, config);
  for (const process of disallowedProcesses(view, now)) {
    const eligible = targets.filter(
      ({ entry }) => mayRunOn(process, entry.nodeId) && hasMemoryFor(entry, process.rssBytes, config),
    );
    const target = leastLoaded(eligible, config, rng);
    if (target === undefined) continue;
    const demand = estimateDemand(process, view.smoothedLoads.get(process.pid) ?? 0, view.node);
    const resources = {
      purpose: 'move',
      pid: process.pid,
      demand,
      rssBytes: process.rssBytes,
      limitRunnable: Infinity,
    } as const;
    const reason = `${process.pid} (${process.name}) may not run on ${view.nodeName} because of its node sets, so it migrates to ${target.entry.name}`;
    return requestReservation(
      state,
      { to: target.entry.nodeId, resources, cause: 'node-set', triedNodes: [], reason },
      target.runnable + demand,
      now,
    );
  }
  return withoutDecisions(state);
}

function disallowedProcesses(
  { processes, nodeId, leaving, processBackoffs }: ClusterView,
  now: number,
): readonly ProcessSample[] {
  return processes.filter(
    (process) =>
      !mayRunOn(process, nodeId) &&
      process.migratable &&
      !leaving.has(process.pid) &&
      !isBackingOff(processBackoffs, process.pid, now),
  );
}
