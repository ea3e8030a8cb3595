// How long processes live, in CPU seconds: distributions as functions from a uniform number, with their
// means.
import { exp, ln, pow } from '../engine/exact-math';
import type { Rng } from './workload';

/** A distribution of lifetimes. */
export interface Lifetimes {
  readonly draw: (rng: Rng) => number;
  readonly mean: number;
}

/**
 * Pareto with exponent `alpha` on [least, most], cut off: Pr[life > t] falls as t^-alpha. Harchol-Balter and
 * Downey (SIGMETRICS 1996) found alpha = 1 for processes older than a second; the drawing is by the inverse
 * of its distribution.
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

/** Exponential: no process is better company for being old. */
export function exponential(mean: number): Lifetimes {
  return { draw: (rng) => -mean * ln(1 - rng()), mean };
}

/** All alike. */
export function constant(seconds: number): Lifetimes {
  return { draw: () => seconds, mean: seconds };
}

/** One in `share` times is from `first`, else from `second`. */
export function mixture(share: number, first: Lifetimes, second: Lifetimes): Lifetimes {
  return {
    draw: (rng) => (rng() < share ? first : second).draw(rng),
    mean: share * first.mean + (1 - share) * second.mean,
  };
}

/** Uniform in the logarithm: as many from 1 to 10 as from 10 to 100. */
export function logUniform(min: number, max: number): Lifetimes {
  const decades = ln(max / min);
  return { draw: (rng) => min * exp(rng() * decades), mean: (max - min) / decades };
}

/** Workload (a): alpha 1 from 1 to 300 s, mean 5.72 s. */
export const HBD = pareto(1, 1, 300);

/**
 * The exponent of the tail of CPU hours in the 2019 trace of Google's Borg (Tirmazi et al., EuroSys 2020), as
 * reported.
 */
export const BORG_ALPHA = 0.69;

/**
 * The share of all CPU time that the longest `part` of processes use, for a Pareto as above. From alpha 0.69
 * on 1 s to 2.2e9 s the longest 1 % use 99 %; what a simulation can hold is cut off far below and has a
 * lighter tail.
 */
export function shareOfLongest(fraction: number, alpha: number, min: number, max: number): number {
  const truncatedMass = 1 - pow(min / max, alpha);
  const from = min / pow(1 - (1 - fraction) * truncatedMass, 1 / alpha);
  const upTo = (age: number): number => (alpha === 1 ? ln(age) : pow(age, 1 - alpha) / (1 - alpha));
  return (upTo(max) - upTo(from)) / (upTo(max) - upTo(min));
}
