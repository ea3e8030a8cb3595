// The scheduler rule for memory ushering (Barak and Braverman). Before a node that is short of memory starts
// to swap, the node migrates the smallest process that ends the shortage. The target is the node whose free
// memory fits best, regardless of CPU load.
import { mayRunOn } from '../../proto/node-sets';
import { requestReservation } from './reservations';
import { hasMemoryFor, balanceTargets } from '../policies/balance-targets';
import { isBackingOff } from '../state/backoff';
import type { PolicyConfig } from '../config/config';
import { memoryDeficitBytes } from '../load/memory';
import { withoutDecisions, type Step } from '../state/step-outcome';
import { estimateDemand } from '../load/local-load';
import { getPolicy } from '../policies/registry';
import { formatBytes } from '../state/format';
import type { ProcessSample } from '../load/samples';
import { outboundCount } from './load-shedding';
import type { SchedulerState } from '../state/state';
import type { Target } from '../policies/targets';
import type { ClusterView } from '../policies/view';
import { buildClusterView } from './cluster-view';

/**
 * If this node is short of memory, requests a reservation for one process whose departure relieves the
 * shortage.
 */
export function usherMemory(state: SchedulerState, now: number): Step {
  const { policy: config } = state.config;
  const { sample } = state.localLoad;
  if (sample === undefined || memoryDeficitBytes(sample, 0, config) <= 0) return withoutDecisions(state);
  const policy = getPolicy(state.policyName);
  const view = buildClusterView(state);
  if (
    view === undefined ||
    !state.balance ||
    policy.name === 'none' ||
    outboundCount(state) >= config.maxOutbound
  )
    return withoutDecisions(state);
  const deficitBytes = memoryDeficitBytes(sample, leavingBytes(view), config);
  const processes = deficitBytes <= 0 ? [] : rankByRelief(view, deficitBytes, now, config);
  const targets = balanceTargets(view, now, config);
  for (const process of processes.slice(0, config.maxCandidates)) {
    const target = bestFit(process, targets, config);
    if (target !== undefined) return reserveForMemory(state, view, process, target, now);
  }
  return withoutDecisions(state);
}

// Orders the migratable processes: first those large enough to end the shortage, smallest first, and then the
// others, largest first.
function rankByRelief(
  { processes, leaving, processBackoffs }: ClusterView,
  deficitBytes: number,
  now: number,
  config: PolicyConfig,
): readonly ProcessSample[] {
  const migratable = processes.filter(
    ({ migratable: isMigratable, pid, rssBytes, lastMigratedAtMs = -Infinity }) =>
      isMigratable &&
      rssBytes > 0 &&
      !leaving.has(pid) &&
      !isBackingOff(processBackoffs, pid, now) &&
      now - lastMigratedAtMs >= config.minResidencyMs,
  );
  const enough = migratable
    .filter(({ rssBytes }) => rssBytes >= deficitBytes)
    .sort((left, right) => left.rssBytes - right.rssBytes || left.pid - right.pid);
  const tooSmall = migratable
    .filter(({ rssBytes }) => rssBytes < deficitBytes)
    .sort((left, right) => right.rssBytes - left.rssBytes || left.pid - right.pid);
  return [...enough, ...tooSmall];
}

// Picks the target with the least free memory that suffices, so that large nodes stay available for large
// processes.
function bestFit(
  process: ProcessSample,
  targets: readonly Target[],
  config: PolicyConfig,
): Target | undefined {
  const eligible = targets.filter(
    ({ entry }) => mayRunOn(process, entry.nodeId) && hasMemoryFor(entry, process.rssBytes, config),
  );
  return eligible.reduce<Target | undefined>(
    (best, candidate) =>
      best === undefined || candidate.entry.freeMemoryBytes < best.entry.freeMemoryBytes ? candidate : best,
    undefined,
  );
}

function leavingBytes({ processes, leaving }: ClusterView): number {
  return processes.reduce((sum, { pid, rssBytes }) => sum + (leaving.has(pid) ? rssBytes : 0), 0);
}

function reserveForMemory(
  state: SchedulerState,
  view: ClusterView,
  process: ProcessSample,
  { entry, runnable }: Target,
  now: number,
): Step {
  const { freeMemoryBytes, memoryPressure = 0 } = view.node;
  const demand = estimateDemand(process, view.smoothedLoads.get(process.pid) ?? 0, view.node);
  const reason =
    `${view.nodeName} is short of memory (${formatBytes(freeMemoryBytes)} free, ${memoryPressure.toFixed(0)} % memory pressure), ${entry.name} has ${formatBytes(entry.freeMemoryBytes)} free: ` +
    `migrating ${process.pid} (${process.name}) with ${formatBytes(process.rssBytes)}`;
  const resources = {
    purpose: 'move',
    pid: process.pid,
    demand,
    rssBytes: process.rssBytes,
    limitRunnable: Infinity,
  } as const;
  return requestReservation(
    state,
    { to: entry.nodeId, resources, cause: 'memory', triedNodes: [], reason },
    runnable + demand,
    now,
  );
}
