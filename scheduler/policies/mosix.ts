// The `mosix` scheduling policy, kept for comparison with the default policy. It implements the classic MOSIX
// rule as used by Kerrighed, adjusted for CPU count and speed.
import { chooseCandidates, type Candidate } from './candidates';
import type { MigrationChoice, Policy } from './policy';
import type { PolicyConfig } from '../config/config';
import { stretch } from '../load/load';
import type { Rng } from '../load-exchange/gossip-peers';
import { migrationReason, describeBusiestBlocked, stayReason } from './reasons';
import { bestOffer, findTargets, type Offer, type Target } from './targets';
import type { ClusterView, StayCause } from './view';

/**
 * Migrates one process at a time, normally 2 s apart. Programs always start locally, because MOSIX left
 * placement to `mosrun`. The policy uses neither reservations nor work stealing.
 */
export const MOSIX: Policy = {
  name: 'mosix',
  chooseMigration,
  choosePlacement: () => ({
    kind: 'home',
    reason: 'the policy is mosix, which launches programs on their home node',
  }),
  placesRemotely: false,
  reservesFirst: false,
  stealsWork: false,
  reactsToGossip: false,
  maxOutbound: () => 1,
  spacingMs: (urgent, config) => (urgent ? config.urgentIntervalMs : config.minIntervalMs),
};

/**
 * Chooses the first candidate whose best target is better than this node, by the rule of Kerrighed's
 * `mosix_load_balancer` (stab_factor 130, threshold 1.5):
 *
 *   stretch(target's upperRunnable + 1.3 * demand) < stretch(local meanRunnable)
 *
 * A candidate is a process that may migrate now, and its demand is its number of runnable threads. The
 * stretch is the wall time that one second of work takes at a given load. Both loads are smoothed:
 * upperRunnable rises immediately and falls slowly, and meanRunnable does the opposite.
 */
export function chooseMigration(
  view: ClusterView,
  now: number,
  config: PolicyConfig,
  rng: Rng,
): MigrationChoice {
  const targets = findTargets(view, now, config);
  const hasReason = isOverloaded(view, config) || targets.some((target) => isFaster(target, view, config));
  if (!hasReason) return stayChoice('not-loaded', view);
  const candidates = chooseCandidates(view, now, config);
  if (candidates.length === 0)
    return stayChoice('nothing-migratable', view, describeBusiestBlocked(view, now, config));
  if (targets.length === 0) return stayChoice('no-fresh-reports', view);
  const isWorthwhile = (offer: Offer): boolean => isWorthMigrating(offer, view, config);
  for (const candidate of candidates) {
    const refusedBy = view.processBackoffs.get(candidate.process.pid)?.refusedBy;
    const offer = bestOffer(candidate, targets, { isWorthwhile, refusedBy }, config, rng);
    if (offer !== undefined) return migrateChoice(candidate, offer, view, config);
  }
  return stayChoice('no-better-node', view);
}

/** Returns whether the smoothed load exceeds the CPU count by at least `excessRunnable`. */
export function isOverloaded({ node, meanRunnable }: ClusterView, config: PolicyConfig): boolean {
  return meanRunnable >= node.cpus + config.excessRunnable;
}

/**
 * Relative tolerance for comparing stretches. For example, 20 / (6 * 4) and 7 / (7 * 1.2) are equal, but
 * differ in floating point.
 */
const EPSILON = 1e-9;

function isWorthMigrating(offer: Offer, view: ClusterView, config: PolicyConfig): boolean {
  const currentStretch = localStretch(view, config);
  return (
    offer.cost < currentStretch * (1 - EPSILON) &&
    (isOverloaded(view, config) || isFaster(offer.target, view, config))
  );
}

// Below the overload threshold, excess load counts as noise, and each process is assumed to have its own CPU.
function localStretch(view: ClusterView, config: PolicyConfig): number {
  return isOverloaded(view, config) ? stretch(view.meanRunnable, view.node) : 1 / view.node.speed;
}

function migrateChoice(
  candidate: Candidate,
  offer: Offer,
  view: ClusterView,
  config: PolicyConfig,
): MigrationChoice {
  const currentStretch = localStretch(view, config);
  const { cpus, speed } = offer.target.entry;
  return {
    kind: 'move',
    candidate,
    offer,
    limitRunnable: currentStretch * cpus * speed - candidate.demand * config.stabilityMargin,
    urgent: currentStretch >= offer.cost * config.urgentRatio,
    reason: migrationReason(view, candidate, offer),
  };
}

function isFaster({ entry }: Target, { node }: ClusterView, config: PolicyConfig): boolean {
  return entry.speed > node.speed * config.stabilityMargin;
}

function stayChoice(cause: StayCause, view: ClusterView, detail?: string): MigrationChoice {
  return { kind: 'stay', cause, reason: stayReason(cause, view, detail) };
}
