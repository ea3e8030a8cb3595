// Distributions of process lifetimes, in CPU seconds, for simulator workloads. Each distribution provides a
// sampling function and its exact mean.
import { exp, ln, pow } from '../engine/exact-math';
import type { Rng } from './workload';

export interface Lifetimes {
  readonly draw: (rng: Rng) => number;
  readonly mean: number;
}

/**
 * A Pareto distribution with exponent `alpha`, truncated to [min, max]: Pr[lifetime > t] falls as t^-alpha.
 * Harchol-Balter and Downey (SIGMETRICS 1996) measured alpha = 1 for processes older than one second. Values
 * are drawn by inverse transform sampling.
 */
export function pareto(alpha: number, min: number, max: number): Lifetimes {
  const truncatedMass = 1 - pow(min / max, alpha);
  return {
    draw: (rng) => min / pow(1 - rng() * truncatedMass, 1 / alpha),
    mean:
      alpha === 1
        ? (min * ln(max / min)) / truncatedMass
        : (((pow(min, alpha) * alpha) / (alpha - 1)) * (pow(min, 1 - alpha) - pow(max, 1 - alpha))) /
          truncatedMass,
  };
}

/**
 * An exponential distribution. It is memoryless, so a process's age does not predict the remaining lifetime.
 */
export function exponential(mean: number): Lifetimes {
  return { draw: (rng) => -mean * ln(1 - rng()), mean };
}

/** Gives every process the same lifetime. */
export function constant(seconds: number): Lifetimes {
  return { draw: () => seconds, mean: seconds };
}

/** Draws from `first` with probability `share`, and otherwise from `second`. */
export function mixture(share: number, first: Lifetimes, second: Lifetimes): Lifetimes {
  return {
    draw: (rng) => (rng() < share ? first : second).draw(rng),
    mean: share * first.mean + (1 - share) * second.mean,
  };
}

/** A log-uniform distribution: values from 1 to 10 are as frequent as values from 10 to 100. */
export function logUniform(min: number, max: number): Lifetimes {
  const logRange = ln(max / min);
  return { draw: (rng) => min * exp(rng() * logRange), mean: (max - min) / logRange };
}

/**
 * The lifetimes of Harchol-Balter and Downey's workload: Pareto with alpha 1, from 1 to 300 s. The mean is
 * 5.72 s.
 */
export const HBD = pareto(1, 1, 300);

/**
 * The tail exponent of CPU hours per job in the 2019 trace of Google's Borg, as reported by Tirmazi et al.
 * (EuroSys 2020).
 */
export const BORG_ALPHA = 0.69;

/**
 * Returns the share of all CPU time that the longest `fraction` of processes use, for `pareto(alpha, min,
 * max)`. With alpha 0.69 and lifetimes from 1 s to 2.2e9 s, the longest 1% use 99% of the time. A simulation
 * must truncate lifetimes much earlier, and so has a lighter tail.
 */
export function shareOfLongest(fraction: number, alpha: number, min: number, max: number): number {
  const truncatedMass = 1 - pow(min / max, alpha);
  const from = min / pow(1 - (1 - fraction) * truncatedMass, 1 / alpha);
  const upTo = (age: number): number => (alpha === 1 ? ln(age) : pow(age, 1 - alpha) / (1 - alpha));
  return (upTo(max) - upTo(from)) / (upTo(max) - upTo(min));
}
