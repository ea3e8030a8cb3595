// Targets as `balance` weighs them: by what they have and have promised, with the newcomer, per CPU, by
// speed, and slower where a person sits.
import type { LoadEntry } from '../load-exchange/types';
import type { PolicyConfig } from '../config/config';
import { effectiveCapacity } from './gain';
import { stretch } from '../load/load';
import { memoryReserveBytes } from '../load/memory';
import type { Rng } from '../load-exchange/gossip-peers';
import { findTargets, reportedCurrent, type Target, type TargetInput } from './targets';

/** A gain no larger is one of rounding. */
export const EPSILON = 1e-9;

/** Nodes that take processes now; those whose agents doubt themselves only when there are no others. */
export function balanceTargets(input: TargetInput, now: number, config: PolicyConfig): readonly Target[] {
  const all = findTargets(input, now, config, reportedCurrent);
  const healthy = all.filter(({ entry }) => !entry.degraded);
  return healthy.length > 0 ? healthy : all;
}

/**
 * The runnable tasks a target is judged by: with the newcomer, and with what daemons may make its figure
 * differ by. That is the hysteresis: what moved would not gain by moving back.
 */
export function runnableAfterArrival(runnable: number, demand: number, config: PolicyConfig): number {
  return config.strictHysteresis ? runnable + demand + config.noiseRunnable : runnable;
}

/** How stretched a newcomer of this demand would be there. */
export function targetStretch({ entry, runnable }: Target, demand: number, config: PolicyConfig): number {
  return stretch(
    runnableAfterArrival(runnable, demand, config),
    effectiveCapacity(entry, entry.interactive, config),
  );
}

/** The runnable tasks a node may have at most for a newcomer to be stretched no more than `most`. */
export function runnableLimitFor(
  entry: LoadEntry,
  demand: number,
  maxStretch: number,
  config: PolicyConfig,
): number {
  const { cpus, speed } = effectiveCapacity(entry, entry.interactive, config);
  return maxStretch * cpus * speed - (config.strictHysteresis ? demand + config.noiseRunnable : 0);
}

/** Whether a node has the memory for a newcomer and stays clear of a shortage itself. */
export function hasMemoryFor(
  { freeMemoryBytes, totalMemoryBytes }: LoadEntry,
  rssBytes: number,
  config: PolicyConfig,
): boolean {
  return freeMemoryBytes - memoryReserveBytes(totalMemoryBytes, config) >= rssBytes * config.memoryMargin;
}

/** Of so many equals, drawn at random, the one with the freshest news is taken. */
const RANDOM_CHOICES = 3;

/**
 * One of the least loaded, at random, for many nodes read the same news and would all choose the same one. Of
 * several drawn it is the one last heard of: an idle node is not idle for long.
 */
export function leastLoaded(targets: readonly Target[], config: PolicyConfig, rng: Rng): Target | undefined {
  const leastStretched = nearMinimum(targets, (target) => targetStretch(target, 1, config), config);
  const emptiest = nearMinimum(
    leastStretched,
    ({ entry, runnable }) => runnable / (entry.cpus * entry.speed),
    config,
  );
  return pickFreshestOfRandom(emptiest, rng);
}

function pickFreshestOfRandom(targets: readonly Target[], rng: Rng): Target | undefined {
  let freshest = targets[Math.floor(rng() * targets.length)];
  for (let drawn = 1; drawn < Math.min(RANDOM_CHOICES, targets.length); drawn += 1) {
    const other = targets[Math.floor(rng() * targets.length)];
    if (other !== undefined && other.entry.sampledAtMs > (freshest?.entry.sampledAtMs ?? -Infinity))
      freshest = other;
  }
  return freshest;
}

function nearMinimum(
  targets: readonly Target[],
  measure: (target: Target) => number,
  config: PolicyConfig,
): readonly Target[] {
  let minimum = Infinity;
  for (const target of targets) minimum = Math.min(minimum, measure(target));
  return targets.filter(
    (target) =>
      (measure(target) - minimum) * target.entry.cpus * target.entry.speed <= config.nearTieRunnable,
  );
}
