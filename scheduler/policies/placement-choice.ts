// Chooses the node on which a new program starts under the `balance` policy. In `auto` mode, the program
// starts locally while a CPU is free. Otherwise the program starts on another node if it would run faster
// there. No memory is copied, so the only cost to weigh is the network latency.
import { mayRunOn } from '../../proto/node-sets';
import {
  balanceTargets,
  hasMemoryFor,
  leastLoaded,
  runnableLimitFor,
  EPSILON,
  targetStretch,
} from './balance-targets';
import type { PlacementChoice } from './policy';
import type { PolicyConfig } from '../config/config';
import { effectiveCapacity } from './gain';
import { networkDelayMs, TRANSFER_ROUND_TRIPS } from '../load/latency';
import { stretch } from '../load/load';
import type { Rng } from '../load-exchange/gossip-peers';
import { placementReason } from './reasons';
import type { PlacementSpec } from '../state/requests';
import type { Target } from './targets';
import type { ClusterView } from './view';

/** Returns whether one more runnable thread would get its own CPU on this node. */
export function hasFreeCpu(
  { projectedRunnable, node }: Pick<ClusterView, 'projectedRunnable' | 'node'>,
  config: PolicyConfig,
): boolean {
  return projectedRunnable + 1 <= node.cpus + config.noiseRunnable;
}

/**
 * Returns either the home node (this node) or the next node to ask for a reservation. A remote node is chosen
 * only if the program's stretch (slowdown) would be lower there by more than the noise margin. For busy
 * nodes, that means:
 *
 *   (remote load + 1 + noise) / (remote cpus * speed) < (local load + 1) / (local cpus * speed)
 *
 * The left side also includes the time that the program would wait for the network, per unit of its CPU time.
 *
 * @param triedNodes the nodes that have already refused this program
 */
export function choosePlacement(
  view: ClusterView,
  spec: PlacementSpec,
  triedNodes: readonly number[],
  now: number,
  config: PolicyConfig,
  rng: Rng,
): PlacementChoice {
  const homeStretch = stretchIfStartedLocally(view, spec, config);
  const atHome = (detail: string): PlacementChoice => ({
    kind: 'home',
    reason: `${placementReason(view)}${detail}`,
  });
  if (spec.mode === 'auto' && mayRunOn(spec, view.nodeId) && hasFreeCpu(view, config))
    return atHome(', so a CPU is free: launching locally');
  if (triedNodes.length >= config.placementAttempts)
    return atHome(`, and ${triedNodes.length} nodes rejected the program: launching locally`);
  const targets = balanceTargets(view, now, config).filter(
    ({ entry }) =>
      !triedNodes.includes(entry.nodeId) &&
      mayRunOn(spec, entry.nodeId) &&
      hasMemoryFor(entry, spec.rssBytes, config),
  );
  if (targets.length === 0)
    return atHome(', but no suitable node has reported its load recently: launching locally');
  const isNearEnough = (candidate: Target): boolean => {
    const added = latencyStretch(view, spec, candidate);
    return added === 0 || targetStretch(candidate, 1, config) + added < homeStretch;
  };
  const target = leastLoaded(targets.filter(isNearEnough), config, rng);
  if (target === undefined)
    return atHome(', but no node is faster once the network latency is included: launching locally');
  const remoteStretch = targetStretch(target, 1, config);
  const { entry, runnable } = target;
  const comparison = `, ${entry.name} would have ${((runnable + 1) / entry.cpus).toFixed(1)}${entry.speed === view.node.speed ? '' : ` at speed ${entry.speed.toFixed(1)}`}`;
  if (remoteStretch >= homeStretch * (1 - EPSILON))
    return atHome(`${comparison}, which is no better: launching locally`);
  return {
    kind: 'remote',
    target: entry.nodeId,
    limitRunnable: runnableLimitFor(entry, 1, homeStretch - latencyStretch(view, spec, target), config),
    reason: `${placementReason(view)}${comparison}: launching on ${entry.name}`,
  };
}

// Returns the time that the program would wait for the network on the target, divided by its CPU time.
function latencyStretch(view: ClusterView, { estimate }: PlacementSpec, { entry }: Target): number {
  if (estimate === undefined) return 0;
  const roundTrips = TRANSFER_ROUND_TRIPS + estimate.roundTrips;
  return networkDelayMs(view.roundTripTimes, entry.nodeId, roundTrips) / Math.max(1, estimate.cpuMs);
}

/**
 * Returns the stretch that the program would have on this node, or Infinity if the program's allow and deny
 * lists exclude this node.
 */
export function stretchIfStartedLocally(
  view: ClusterView,
  spec: PlacementSpec,
  config: PolicyConfig,
): number {
  if (!mayRunOn(spec, view.nodeId)) return Infinity;
  return stretch(
    view.projectedRunnable + 1,
    effectiveCapacity(view.node, view.node.hasInteractiveUser, config),
  );
}
