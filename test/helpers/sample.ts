// Which part of a large table of cases is played: `npm test` plays a sample of each row, `npm run test:long` all.
import { mulberry32 } from './random';

// The same ones in every run, so that a red test means a change. KRG_SEED=2 npm test plays others.
const random = mulberry32(Number(process.env['KRG_SEED'] ?? 1));

/** `count` of the cases, in their order. */
export function sample<Case>(cases: readonly Case[], count: number): readonly Case[] {
  if (process.env['KRG_LONG'] !== undefined) return cases;
  const remaining = [...cases];
  while (remaining.length > count) remaining.splice(Math.floor(random() * remaining.length), 1);
  return remaining;
}
