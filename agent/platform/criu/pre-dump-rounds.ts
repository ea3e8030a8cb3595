// Manages the image directories of pre-copy rounds, on both the source and the target of a migration.
// Pre-copy transfers memory in rounds while the process tree still runs. Each round has a numbered
// subdirectory in the tree's image directory, with a `parent` symbolic link to the previous round, as CRIU
// expects.
import { existsSync, mkdirSync, readdirSync, rmSync, symlinkSync, truncateSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { readNames, removePrivateDirectory } from '../daemon/private-directory';

/** The name of CRIU's link to the previous images, which hold the pages that the current images omit. */
export const PARENT = 'parent';
const ROUND = /^[1-9]\d?$/;
const ALL_ROUNDS = Array.from({ length: 99 }, (_, index) => index + 1);
const MAX_LISTED_NAMES = 512; // another node may have filled the directory
const PAGES = /^pages-\d+\.img$/;

export function roundDirectory(treeDirectory: string, round: number): string {
  return join(treeDirectory, String(round));
}

/** Returns the numbers of the rounds in a tree's image directory, in ascending order. */
export function roundsIn(treeDirectory: string): number[] {
  const names = readNames(treeDirectory, MAX_LISTED_NAMES);
  if (names.length === MAX_LISTED_NAMES)
    return ALL_ROUNDS.filter((round) => existsSync(roundDirectory(treeDirectory, round)));
  return names
    .filter((name) => ROUND.test(name))
    .map(Number)
    .sort((one, other) => one - other);
}

/**
 * Returns the path of the previous round, relative to the directory of `round`, as CRIU's `parent_img` option
 * expects. Returns undefined for the first round.
 */
export function previousRound(round: number): string | undefined {
  return round > 1 ? `../${round - 1}` : undefined;
}

/**
 * Creates an empty directory for an incoming round and returns its path.
 *
 * @throws if `round` is not an integer from 1 to 99
 */
export function createRoundDirectory(treeDirectory: string, round: number): string {
  if (!ROUND.test(String(round))) throw new Error(`invalid pre-copy round ${round}`);
  const directory = roundDirectory(treeDirectory, round);
  removePrivateDirectory(directory, dirname(treeDirectory));
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const previous = previousRound(round);
  if (previous !== undefined) symlinkSync(previous, join(directory, PARENT));
  return directory;
}

/**
 * Prepares the directory for the final dump of the frozen tree, with a parent link to round number
 * `precopyRounds`. If `precopyRounds` is 0, the final dump does not use the rounds, and they are removed.
 */
export function createFinalDirectory(treeDirectory: string, precopyRounds: number): string {
  mkdirSync(treeDirectory, { recursive: true, mode: 0o700 });
  rmSync(join(treeDirectory, PARENT), { force: true });
  if (precopyRounds > 0) symlinkSync(String(precopyRounds), join(treeDirectory, PARENT));
  else removeRounds(treeDirectory);
  return treeDirectory;
}

/** Removes the directories of all rounds. */
export function removeRounds(treeDirectory: string): void {
  for (const round of roundsIn(treeDirectory))
    removePrivateDirectory(roundDirectory(treeDirectory, round), dirname(treeDirectory));
}

/**
 * Frees the page contents of a round on the source, once the target has received the round. The next round
 * needs only the list of pages, so the contents need not be stored on both nodes.
 */
export function truncatePages(directory: string): void {
  for (const name of readdirSync(directory)) if (PAGES.test(name)) truncateSync(join(directory, name), 0);
}
