// Selects the cases to run from a large table of tests. Normally only a sample of the cases runs;
// `npm run test:long` runs all cases.
import { mulberry32 } from './random';

// The seed is fixed, so that a new failure points to a code change and not to a different sample. Use
// `KRG_SEED=2 npm test` for another sample.
const random = mulberry32(Number(process.env['KRG_SEED'] ?? 1));

/** Returns `count` pseudorandomly chosen cases in their original order, or all cases if KRG_LONG is set. */
export function sample<Case>(cases: readonly Case[], count: number): readonly Case[] {
  if (process.env['KRG_LONG'] !== undefined) return cases;
  const remaining = [...cases];
  while (remaining.length > count) remaining.splice(Math.floor(random() * remaining.length), 1);
  return remaining;
}
