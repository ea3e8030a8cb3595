// Directories of the memory that was sent ahead, on source and target alike: one a round, named by its number,
// inside that of the unit and linked to the round before it as CRIU wants it.
import { mkdirSync, readdirSync, rmSync, symlinkSync, truncateSync } from 'node:fs';
import { join } from 'node:path';

/** CRIU's name for the directory that holds what an image leaves out. */
export const PARENT = 'parent';
const ROUND = /^[1-9]\d?$/;
const PAGES = /^pages-\d+\.img$/;

/** Directory of a round. */
export function roundDirectory(treeDirectory: string, round: number): string {
  return join(treeDirectory, String(round));
}

/** Those that are in the directory of a unit, the first one first. */
export function roundsIn(treeDirectory: string): number[] {
  return readdirSync(treeDirectory)
    .filter((name) => ROUND.test(name))
    .map(Number)
    .sort((one, other) => one - other);
}

/**
 * The round before it, as CRIU at the source wants it: from the round's own directory. Undefined for the
 * first.
 */
export function previousRound(round: number): string | undefined {
  return round > 1 ? `../${round - 1}` : undefined;
}

/** Makes the directory of a round that arrives, and returns it. Throws for a number that no round has. */
export function createRoundDirectory(treeDirectory: string, round: number): string {
  if (!ROUND.test(String(round))) throw new Error(`invalid pre-copy round ${round}`);
  const directory = roundDirectory(treeDirectory, round);
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const previous = previousRound(round);
  if (previous !== undefined) symlinkSync(previous, join(directory, PARENT));
  return directory;
}

/**
 * Makes the directory for the images of the frozen unit, which build on the last of `ahead` rounds. With 0
 * the rounds were in vain and go.
 */
export function createFinalDirectory(treeDirectory: string, precopyRounds: number): string {
  mkdirSync(treeDirectory, { recursive: true, mode: 0o700 });
  rmSync(join(treeDirectory, PARENT), { force: true });
  if (precopyRounds > 0) symlinkSync(String(precopyRounds), join(treeDirectory, PARENT));
  else removeRounds(treeDirectory);
  return treeDirectory;
}

/** Removes what was sent ahead. */
export function removeRounds(treeDirectory: string): void {
  for (const round of roundsIn(treeDirectory))
    rmSync(roundDirectory(treeDirectory, round), { recursive: true, force: true });
}

/**
 * At the source, once the target has a round: the next one only asks which pages were in it, so their
 * contents need not lie there twice.
 */
export function truncatePages(directory: string): void {
  for (const name of readdirSync(directory)) if (PAGES.test(name)) truncateSync(join(directory, name), 0);
}
