// The classic rule for comparison: MOSIX's as Kerrighed kept it, per CPU and by speed.
import { chooseCandidates, type Candidate } from './candidates';
import type { MigrationChoice, Policy } from './policy';
import type { PolicyConfig } from '../config/config';
import { stretch } from '../load/load';
import type { Rng } from '../load-exchange/gossip-peers';
import { migrationReason, describeBusiestBlocked, stayReason } from './reasons';
import { bestOffer, findTargets, type Offer, type Target } from './targets';
import type { ClusterView, StayCause } from './view';

/**
 * One move at a time, 2 s apart; no births away, for MOSIX left them to mosrun; nobody is asked first, and
 * nobody asks for work.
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
 * What to do now: the first candidate for which the best target is better than staying moves there, by the rule of
 * Kerrighed's `mosix_load_balancer` (stab_factor 130, threshold 1.5):
 *
 *     stretch(target's upper + 1.3 · demand) < stretch(own mean)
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

/** True when tasks wait for a CPU here, by more than the threshold. */
export function isOverloaded({ node, meanRunnable }: ClusterView, config: PolicyConfig): boolean {
  return meanRunnable >= node.cpus + config.excessRunnable;
}

/**
 * A gain no larger is one of rounding: 20/(6·4) and 7/(7·1.2) are the same stretch, but not the same number.
 */
const EPSILON = 1e-9;

// Whether an offer is better than staying.
function isWorthMigrating(offer: Offer, view: ClusterView, config: PolicyConfig): boolean {
  const currentStretch = localStretch(view, config);
  return (
    offer.cost < currentStretch * (1 - EPSILON) &&
    (isOverloaded(view, config) || isFaster(offer.target, view, config))
  );
}

// Below the threshold the tasks in excess are taken for noise: everyone has a CPU.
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
