// The default scheduling policy, `balance`. The policy extends the rule of Harchol-Balter and Downey (the
// older a process, the longer it will probably still run) to nodes of different speeds. The policy picks one
// of the least loaded nodes at random, and migrates the process that saves the most time there, provided that
// the saving exceeds the cost. See docs/design/scheduler.md.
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
 * Chooses the next migration: the process with the largest positive gain goes to one of the least loaded
 * nodes.
 *
 *   gain    = R * (stretch here - stretch on the target) - C
 *   stretch = max(runnable, cpus) / (cpus * speed)
 *
 * R is the process's expected remaining CPU time, and C is the cost of the migration. The target's stretch
 * includes the arriving process and a noise margin.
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
 * Returns the stretch (slowdown) of a process on this node. Below the overload threshold, excess load may be
 * noise, so each process is assumed to have its own CPU.
 */
export function localStretch(view: ClusterView, config: PolicyConfig): number {
  const capacity = effectiveCapacity(view.node, view.node.hasInteractiveUser, config);
  return isOverloaded(view, config) ? stretch(view.sustainedRunnable, capacity) : 1 / capacity.speed;
}

/** Returns whether the sustained load exceeds the CPU count by at least `excessRunnable`. */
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

// This check runs first in most decisions on every node, so it avoids building lists.
function hasFasterNode(view: ClusterView, config: PolicyConfig): boolean {
  if (view.processes.length === 0) return false;
  const { node } = view;
  const minSpeed = effectiveSpeed(node.speed, node.hasInteractiveUser, config) * config.stabilityMargin;
  const sorted = SortedLoadTable.of(view.loadTable);
  // `maxSpeed` is a valid upper bound, because an interactive user only ever lowers the effective speed.
  return (
    sorted.maxSpeed > minSpeed &&
    sorted.some(({ speed, interactive }) => effectiveSpeed(speed, interactive, config) > minSpeed)
  );
}

// Makes the reason texts quote the sustained load, which is the value that this policy compares.
function sustainedSummary({ nodeName, node, sustainedRunnable }: ClusterView): LocalSummary {
  return { nodeName, node, meanRunnable: sustainedRunnable };
}
