// Processes that may no longer run here, by the node sets people gave them, leave for one of the nodes where
// they may, whatever it gains and whichever the policy: somebody has asked for it.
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

/** Asks a node to take the first process that must leave and can, if there is one. */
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
