// Seeded random numbers for the simulator. Each subsystem forks its own generator from the run's seed, so an
// extra draw in one subsystem does not change the numbers in any other.
import { mulberry32 } from '../../helpers/random';

export type Rng = () => number;

/**
 * Derives an independent generator from the seed, a subsystem name and an optional index, such as a node ID.
 */
export function fork(seed: number, name: string, index = 0): Rng {
  let mixed = splitmix(seed | 0);
  for (let at = 0; at < name.length; at += 1) mixed = splitmix(mixed ^ name.charCodeAt(at));
  return mulberry32(splitmix(mixed ^ index));
}

/** Returns a random integer from `low` to `high`, inclusive. */
export function between(rng: Rng, low: number, high: number): number {
  return low + Math.floor(rng() * (high - low + 1));
}

// The finalizer of splitmix32, the 32-bit form of SplitMix (Steele, Lea and Flood, 2014). Maps adjacent
// inputs to unrelated outputs.
function splitmix(value: number): number {
  let mixed = (value + 0x9e3779b9) | 0;
  mixed = Math.imul(mixed ^ (mixed >>> 16), 0x21f0aaad);
  mixed = Math.imul(mixed ^ (mixed >>> 15), 0x735a2d97);
  return mixed ^ (mixed >>> 15);
}
