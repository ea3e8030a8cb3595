// What a move is worth: what a process still has to do, what it saves elsewhere, what it costs, how long it
// then stays. Times in ms, loads in runnable tasks, stretches in wall time per CPU time of speed 1.
import type { PolicyConfig } from '../config/config';
import type { Capacity, ProcessSample } from '../load/samples';

/**
 * CPU time a process has used in all its life; where nobody counted it, its age at its present use of a CPU.
 */
export function usedCpuMs({ cpuMs, startedAtMs, load }: ProcessSample, now: number): number {
  return cpuMs ?? Math.max(0, now - startedAtMs) * Math.min(1, load);
}

/**
 * CPU time it is expected to use still: the median of the rest of a Pareto-distributed life. With the
 * exponent 1, which Harchol-Balter and Downey measured (TOCS 15(3), 1997), that is what it has used already.
 */
export function expectedRemainingMs(process: ProcessSample, now: number, config: PolicyConfig): number {
  return usedCpuMs(process, now) * (2 ** (1 / config.lifetimeExponent) - 1);
}

/**
 * What a move saves a process in wall time: its remaining work times the difference of stretches, less the
 * move's cost.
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
 * How many times its cost a move must save: room has another use where births are placed, of which the last
 * was asked for at `lastBirthAtMs`.
 */
export function costFactor(lastPlacementAtMs: number, now: number, config: PolicyConfig): number {
  return now - lastPlacementAtMs <= config.placementWindowMs ? config.costFactor : 1;
}

/** The greatest stretch elsewhere at which moving just pays. */
export function breakEvenStretch(residual: number, localStretch: number, costMs: number): number {
  return residual > 0 ? localStretch - costMs / residual : -Infinity;
}

/**
 * How long a process that has moved m times stays at least, in ms: 32 costs of its move, twice as long after
 * each further one. So in a life of L it moves at most 1 + log2(L / 32 C) times, but for the forgetting.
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

/** A node's speed as balancing sees it: slower where a person sits. */
export function effectiveSpeed(speed: number, interactive: boolean, config: PolicyConfig): number {
  return interactive ? speed / config.interactiveFactor : speed;
}

/** A node's capacity as balancing sees it. */
export function effectiveCapacity(
  { cpus, speed }: Capacity,
  interactive: boolean,
  config: PolicyConfig,
): Capacity {
  return { cpus, speed: effectiveSpeed(speed, interactive, config) };
}
