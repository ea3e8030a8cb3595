// Where a program is born: here while a CPU is free, else where it would run faster. Nothing has to be
// copied, so there is no cost to weigh against.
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
import { stretch } from '../load/load';
import type { Rng } from '../load-exchange/gossip-peers';
import { placementReason } from './reasons';
import type { PlacementSpec } from '../state/requests';
import type { ClusterView } from './view';

/** True when one more task would find a CPU here. */
export function hasFreeCpu(
  { projectedRunnable, node }: Pick<ClusterView, 'projectedRunnable' | 'node'>,
  config: PolicyConfig,
): boolean {
  return projectedRunnable + 1 <= node.cpus + config.noiseRunnable;
}

/**
 * Home, or the node to ask next: `asked` did not take it. Away iff it would be stretched less there,
 * `(n_there + 1)/s_there < (n_here + 1)/s_here`, by more than noise.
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
  const target = leastLoaded(targets, config, rng);
  if (target === undefined)
    return atHome(', but no suitable node has reported its load recently: launching locally');
  const remoteStretch = targetStretch(target, 1, config);
  const { entry, runnable } = target;
  const comparison = `, ${entry.name} would have ${((runnable + 1) / entry.cpus).toFixed(1)}${entry.speed === view.node.speed ? '' : ` at speed ${entry.speed.toFixed(1)}`}`;
  if (remoteStretch >= homeStretch * (1 - EPSILON))
    return atHome(`${comparison}, which is no better: launching locally`);
  return {
    kind: 'remote',
    target: entry.nodeId,
    limitRunnable: runnableLimitFor(entry, 1, homeStretch, config),
    reason: `${placementReason(view)}${comparison}: launching on ${entry.name}`,
  };
}

/** How stretched it would be at home; Infinity when it must not run there. */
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
