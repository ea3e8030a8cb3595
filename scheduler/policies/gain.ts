// The formulas by which the `balance` policy values a migration: remaining work, time saved, required margin
// and minimum stay afterwards. Times are in ms, and loads in runnable threads. A stretch is the wall time
// needed per unit of CPU time at speed 1. See docs/design/scheduler.md.
import type { PolicyConfig } from '../config/config';
import type { Capacity, ProcessSample } from '../load/samples';

/**
 * Returns the total CPU time that a process has used. Without a measurement, the time is estimated from the
 * process's age and current CPU use.
 */
export function usedCpuMs({ cpuMs, startedAtMs, load }: ProcessSample, now: number): number {
  return cpuMs ?? Math.max(0, now - startedAtMs) * Math.min(1, load);
}

/**
 * Returns the CPU time that a process is expected to use from now on: the median remaining lifetime under a
 * Pareto distribution. With the exponent 1, which Harchol-Balter and Downey measured (ACM TOCS 15(3), 1997),
 * the result equals the CPU time used so far.
 */
export function expectedRemainingMs(process: ProcessSample, now: number, config: PolicyConfig): number {
  return usedCpuMs(process, now) * (2 ** (1 / config.lifetimeExponent) - 1);
}

/**
 * Returns the wall time that a migration saves: the remaining CPU time (`residual`) times the difference in
 * stretch, minus the cost of the migration.
 */
export function gainMs(
  residual: number,
  localStretch: number,
  targetStretch: number,
  costMs: number,
): number {
  return residual * (localStretch - targetStretch) - costMs;
}

/**
 * Returns how many times its cost a migration must save. The factor is above 1 shortly after a placement
 * request (`lastPlacementAtMs`), because new programs could then use the free CPU with no copying.
 */
export function costFactor(lastPlacementAtMs: number, now: number, config: PolicyConfig): number {
  return now - lastPlacementAtMs <= config.placementWindowMs ? config.costFactor : 1;
}

/**
 * Returns the target stretch at which a migration's gain is zero. `residual` is the process's remaining CPU
 * time.
 */
export function breakEvenStretch(residual: number, localStretch: number, costMs: number): number {
  return residual > 0 ? localStretch - costMs / residual : -Infinity;
}

/**
 * Returns the minimum time that a process stays on a node after a migration, in ms. By default the time is 32
 * times the migration cost C, and doubles with each further migration. A process with lifetime L therefore
 * migrates at most 1 + log2(L / (32 * C)) times, until the `maxResidencyMs` cap applies.
 */
export function residencyMs(
  { migrationCount, migrationCostMs }: ProcessSample,
  config: PolicyConfig,
): number {
  if (!config.backoff || migrationCount <= 0) return 0;
  return Math.min(
    config.maxResidencyMs,
    config.residencyFactor * migrationCostMs * 2 ** Math.min(migrationCount - 1, 40),
  );
}

/**
 * Returns the speed that load balancing assumes for a node, which is reduced if the node has an interactive
 * user.
 */
export function effectiveSpeed(speed: number, interactive: boolean, config: PolicyConfig): number {
  return interactive ? speed / config.interactiveFactor : speed;
}

/** Returns a node's CPU count together with its `effectiveSpeed`. */
export function effectiveCapacity(
  { cpus, speed }: Capacity,
  interactive: boolean,
  config: PolicyConfig,
): Capacity {
  return { cpus, speed: effectiveSpeed(speed, interactive, config) };
}
