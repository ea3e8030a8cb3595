// The default policy: the age rule of Harchol-Balter and Downey for nodes of any speed. Of the least loaded
// nodes one is drawn, and the process that gains most by going there goes, if that is more than it costs.
import { balanceTargets, leastLoaded, EPSILON, targetStretch } from './balance-targets';
import { choosePlacement } from './placement-choice';
import type { NodeReport } from '../load-exchange/types';
import { SortedLoadTable } from '../load-exchange/sorted-load-table';
import type { MigrationChoice, Policy } from './policy';
import type { PolicyConfig } from '../config/config';
import { residencyMs, effectiveCapacity, effectiveSpeed } from './gain';
import { findBestCandidate, eligibleProcesses, type ScoredCandidate } from './best-candidate';
import { stretch } from '../load/load';
import type { Rng } from '../load-exchange/gossip-peers';
import { gainReason, noGainReason, describeBusiestBlocked, stayReason, type LocalSummary } from './reasons';
import type { ProcessSample } from '../load/samples';
import type { Target } from './targets';
import type { ClusterView } from './view';

export const BALANCE: Policy = {
  name: 'balance',
  chooseMigration,
  choosePlacement,
  placesRemotely: true,
  reservesFirst: true,
  stealsWork: true,
  reactsToGossip: true,
  maxOutbound: (config) => config.maxOutbound,
  spacingMs: () => 0,
};

/**
 * What moves now: the process with the greatest gain, if that is above 0, to one of the least loaded nodes.
 *
 *     gain = R · (stretch here − stretch there with it and noise) − C,   stretch = max(runnable, cpus) / (cpus · speed)
 *
 * R is the CPU time it is expected to use still, C the cost of its move.
 */
export function chooseMigration(
  view: ClusterView,
  now: number,
  config: PolicyConfig,
  rng: Rng,
): MigrationChoice {
  const loaded = isOverloaded(view, config);
  if (!loaded && !hasFasterNode(view, config))
    return { kind: 'stay', cause: 'not-loaded', reason: stayReason('not-loaded', sustainedSummary(view)) };
  const targets = balanceTargets(view, now, config);
  if (targets.length === 0)
    return {
      kind: 'stay',
      cause: 'no-fresh-reports',
      reason: stayReason('no-fresh-reports', sustainedSummary(view)),
    };
  const currentStretch = localStretch(view, config) * (1 - EPSILON);
  const better = targets.filter(
    (target) =>
      targetStretch(target, 1, config) < currentStretch && (loaded || isFaster(target.entry, view, config)),
  );
  const noGain = (): MigrationChoice => ({
    kind: 'stay',
    cause: 'no-better-node',
    reason: noGainReason(sustainedSummary(view), targets, config),
  });
  if (better.length === 0) return noGain();
  const processes = eligibleProcesses(view, now, config);
  if (processes.length === 0) {
    const detail = describeBusiestBlocked(view, now, config, (process) => residencyMs(process, config));
    return {
      kind: 'stay',
      cause: 'nothing-migratable',
      reason: stayReason('nothing-migratable', sustainedSummary(view), detail),
    };
  }
  const best = findBestMigration(processes, better, currentStretch, view, now, config, rng);
  if (best === undefined) return noGain();
  const { candidate, offer, limitRunnable } = best;
  return {
    kind: 'move',
    candidate,
    offer,
    limitRunnable,
    urgent: true,
    reason: gainReason(sustainedSummary(view), best),
  };
}

/**
 * What a process of this node lives with: the stretch it has, or that of a CPU of its own while the excess
 * may be noise.
 */
export function localStretch(view: ClusterView, config: PolicyConfig): number {
  const capacity = effectiveCapacity(view.node, view.node.hasInteractiveUser, config);
  return isOverloaded(view, config) ? stretch(view.sustainedRunnable, capacity) : 1 / capacity.speed;
}

/** True when tasks wait for a CPU here, by more than the threshold. */
export function isOverloaded({ node, sustainedRunnable }: ClusterView, config: PolicyConfig): boolean {
  return sustainedRunnable >= node.cpus + config.excessRunnable;
}

function findBestMigration(
  processes: readonly ProcessSample[],
  targets: readonly Target[],
  currentStretch: number,
  view: ClusterView,
  now: number,
  config: PolicyConfig,
  rng: Rng,
): ScoredCandidate | undefined {
  let remaining = targets;
  for (let tried = 0; tried < config.maxCandidates; tried += 1) {
    const target = leastLoaded(remaining, config, rng);
    if (target === undefined) return undefined;
    const best = findBestCandidate(processes, target, currentStretch, view, now, config);
    if (best !== undefined) return best;
    remaining = remaining.filter((other) => other !== target);
  }
  return undefined;
}

function isFaster({ speed, interactive }: NodeReport, { node }: ClusterView, config: PolicyConfig): boolean {
  return (
    effectiveSpeed(speed, interactive, config) >
    effectiveSpeed(node.speed, node.hasInteractiveUser, config) * config.stabilityMargin
  );
}

// Looked at before anything else, at every node and every time: no lists are made for it.
function hasFasterNode(view: ClusterView, config: PolicyConfig): boolean {
  if (view.processes.length === 0) return false;
  const { node } = view;
  const minSpeed = effectiveSpeed(node.speed, node.hasInteractiveUser, config) * config.stabilityMargin;
  const sorted = SortedLoadTable.of(view.loadTable);
  // A person makes a node slower, never faster.
  return (
    sorted.maxSpeed > minSpeed &&
    sorted.some(({ speed, interactive }) => effectiveSpeed(speed, interactive, config) > minSpeed)
  );
}

// The sentences name what was compared.
function sustainedSummary({ nodeName, node, sustainedRunnable }: ClusterView): LocalSummary {
  return { nodeName, node, meanRunnable: sustainedRunnable };
}
