// Rates target nodes for the `balance` policy. A target's load includes its reservations and the arriving
// process. Targets are compared by stretch, the wall time that one second of work takes, which accounts for
// CPU count, speed and interactive users. See docs/design/scheduler.md.
import type { LoadEntry } from '../load-exchange/types';
import type { PolicyConfig } from '../config/config';
import { effectiveCapacity } from './gain';
import { stretch } from '../load/load';
import { memoryReserveBytes } from '../load/memory';
import type { Rng } from '../load-exchange/gossip-peers';
import { findTargets, reportedCurrent, type Target, type TargetInput } from './targets';

/** Relative tolerance for comparing stretches. A smaller gain is a rounding error. */
export const EPSILON = 1e-9;

/**
 * Returns the nodes that currently accept processes. Nodes whose agents report being slow (`degraded`) are
 * returned only if no healthy node is available.
 */
export function balanceTargets(input: TargetInput, now: number, config: PolicyConfig): readonly Target[] {
  const all = findTargets(input, now, config, reportedCurrent);
  const healthy = all.filter(({ entry }) => !entry.degraded);
  return healthy.length > 0 ? healthy : all;
}

/**
 * Returns the load by which a target is rated: its load plus the arriving process's demand plus a margin for
 * noise from daemons. This provides hysteresis, because a migrated process would gain nothing by migrating
 * straight back. With `strictHysteresis` off, the load is returned unchanged.
 */
export function runnableAfterArrival(runnable: number, demand: number, config: PolicyConfig): number {
  return config.strictHysteresis ? runnable + demand + config.noiseRunnable : runnable;
}

/** Returns the stretch that a process with `demand` runnable threads would have on the target. */
export function targetStretch({ entry, runnable }: Target, demand: number, config: PolicyConfig): number {
  return stretch(
    runnableAfterArrival(runnable, demand, config),
    effectiveCapacity(entry, entry.interactive, config),
  );
}

/**
 * Returns the highest load that a node may have before the arrival, for the arriving process's stretch to
 * stay within `maxStretch`.
 */
export function runnableLimitFor(
  entry: LoadEntry,
  demand: number,
  maxStretch: number,
  config: PolicyConfig,
): number {
  const { cpus, speed } = effectiveCapacity(entry, entry.interactive, config);
  return maxStretch * cpus * speed - (config.strictHysteresis ? demand + config.noiseRunnable : 0);
}

/** Returns whether a node can accept a process of `rssBytes` and still keep its memory reserve free. */
export function hasMemoryFor(
  { freeMemoryBytes, totalMemoryBytes }: LoadEntry,
  rssBytes: number,
  config: PolicyConfig,
): boolean {
  return freeMemoryBytes - memoryReserveBytes(totalMemoryBytes, config) >= rssBytes * config.memoryMargin;
}

/** Maximum number of random draws among equally loaded targets. The target with the freshest report wins. */
const RANDOM_CHOICES = 3;

/**
 * Picks one of the least loaded targets. The choice is random, because many nodes read the same reports and
 * would otherwise all pick the same target. Among the drawn targets the freshest report wins, because an idle
 * node does not stay idle for long.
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
