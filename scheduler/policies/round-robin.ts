// The `round-robin` scheduling policy, which ignores the load of targets. New programs go to each node in
// turn, and an overloaded node sends a busy process to the next node in the rotation. The policy exists for
// comparison, to show how well spreading works without load information.
import { mayRunOn } from '../../proto/node-sets';
import { balanceTargets, hasMemoryFor } from './balance-targets';
import { chooseCandidates } from './candidates';
import type { PlacementChoice, MigrationChoice, Policy } from './policy';
import type { PolicyConfig } from '../config/config';
import { describeBusiestBlocked, stayReason } from './reasons';
import type { PlacementSpec } from '../state/requests';
import type { Target } from './targets';
import type { ClusterView } from './view';

export const ROUND_ROBIN: Policy = {
  name: 'round-robin',
  chooseMigration,
  choosePlacement,
  placesRemotely: true,
  reservesFirst: true,
  stealsWork: false,
  reactsToGossip: false,
  maxOutbound: () => 1,
  spacingMs: (_, config) => config.minIntervalMs,
};

function chooseMigration(view: ClusterView, now: number, config: PolicyConfig): MigrationChoice {
  if (view.sustainedRunnable < view.node.cpus + config.excessRunnable)
    return { kind: 'stay', cause: 'not-loaded', reason: stayReason('not-loaded', view) };
  const candidates = chooseCandidates(view, now, config);
  if (candidates.length === 0)
    return {
      kind: 'stay',
      cause: 'nothing-migratable',
      reason: stayReason('nothing-migratable', view, describeBusiestBlocked(view, now, config)),
    };
  const targets = inRotationOrder(balanceTargets(view, now, config), view.lastChosenNode);
  for (const target of targets) {
    const { entry, runnable } = target;
    const candidate = candidates.find(
      ({ process }) => mayRunOn(process, entry.nodeId) && hasMemoryFor(entry, process.rssBytes, config),
    );
    if (candidate === undefined) continue;
    const { process, demand } = candidate;
    const reason = `${view.nodeName} has ${(view.sustainedRunnable / view.node.cpus).toFixed(1)} runnable per CPU, and ${entry.name} is next in round-robin order: migrating ${process.pid} (${process.name})`;
    return {
      kind: 'move',
      candidate,
      offer: { target, estimatedRunnable: runnable + demand, cost: 0, pressure: 0 },
      limitRunnable: Infinity,
      urgent: false,
      reason,
    };
  }
  return { kind: 'stay', cause: 'no-fresh-reports', reason: stayReason('no-fresh-reports', view) };
}

// The home node (this node) takes part in the rotation like any other node.
function choosePlacement(
  view: ClusterView,
  spec: PlacementSpec,
  triedNodes: readonly number[],
  now: number,
  config: PolicyConfig,
): PlacementChoice {
  const homeReason = `${view.nodeName} is next in round-robin order: launching locally`;
  if (triedNodes.length >= config.placementAttempts)
    return {
      kind: 'home',
      reason: `${triedNodes.length} nodes in round-robin order rejected the program: launching locally`,
    };
  const eligible = balanceTargets(view, now, config).filter(
    ({ entry }) => mayRunOn(spec, entry.nodeId) && hasMemoryFor(entry, spec.rssBytes, config),
  );
  const [next] = inRotationOrder(
    eligible.filter(({ entry }) => !triedNodes.includes(entry.nodeId)),
    view.lastChosenNode,
  );
  if (next === undefined) return { kind: 'home', reason: homeReason };
  const homeIsNext =
    mayRunOn(spec, view.nodeId) &&
    rotationDistance(view.nodeId, view.lastChosenNode) <
      rotationDistance(next.entry.nodeId, view.lastChosenNode);
  if (homeIsNext) return { kind: 'home', reason: homeReason };
  return {
    kind: 'remote',
    target: next.entry.nodeId,
    limitRunnable: Infinity,
    reason: `${next.entry.name} is next in round-robin order: launching there`,
  };
}

function inRotationOrder(targets: readonly Target[], lastNodeId: number): readonly Target[] {
  return [...targets].sort(
    (left, right) =>
      rotationDistance(left.entry.nodeId, lastNodeId) - rotationDistance(right.entry.nodeId, lastNodeId),
  );
}

/** Larger than any node ID. */
const WRAP_OFFSET = 2 ** 24;

// Returns a sort key for the rotation that starts after `lastNodeId`. That node itself sorts last.
function rotationDistance(nodeId: number, lastNodeId: number): number {
  return nodeId > lastNodeId ? nodeId - lastNodeId : nodeId - lastNodeId + WRAP_OFFSET;
}
