// A save has the memory that has changed since the one before it, and hard links to the rest: each can be removed
// without harm to the others. What it builds on lies in directories as memory that is sent ahead of a move does.
import { link, lstat, readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { mayExtendChain } from './policy/incremental-chain';
import { copyChecksums } from '../platform/criu/checksums';
import { pagesFileOf } from '../platform/criu/image-pagemaps';
import { isPagesFile, pagesFileName } from '../platform/criu/compressed-memory';
import {
  removeRounds,
  createFinalDirectory,
  createRoundDirectory,
  PARENT,
  roundDirectory,
  roundsIn,
} from '../platform/criu/pre-dump-rounds';
import { hasManifest, writePrecopyRounds } from '../migration/common/tree-manifest';
import { findCheckpointAt, type StoredCheckpoint, type CheckpointPaths } from './store';

const HASH_FILE_PATTERN = /^hashes-(\d+)$/; // krg-precopy's, of each process whose memory it has copied

/** A save on which others build. */
export interface BaseCheckpoint {
  /** Number of the directory among their images that has its last part; 0: there is none, and all is to be written. */
  readonly round: number;
  /** Token by which it came. */
  readonly transferToken: string;
}

const NO_BASE: BaseCheckpoint = { round: 0, transferToken: '' };

/**
 * Links the save before this one into the images that are to be made. `node`: name of the one where that is done, for
 * what one says of a program's memory holds for its own saves alone.
 */
export async function linkBaseCheckpoint(
  { version, directory, images }: CheckpointPaths,
  node: string,
): Promise<BaseCheckpoint> {
  const previousDirectory = join(dirname(directory), `v${version - 1}`);
  const found = version > 1 ? await findCheckpointAt(previousDirectory, 0) : undefined;
  if (found?.ok !== true || found.value.manifest.node !== node) return NO_BASE;
  try {
    const rounds = roundsIn(previousDirectory).map((round) => roundDirectory(previousDirectory, round));
    if (!mayExtendChain(await Promise.all([...rounds, previousDirectory].map(memoryBytes)))) return NO_BASE;
    for (const [index, round] of rounds.entries())
      await linkRound(round, createRoundDirectory(images, index + 1));
    const nextRound = rounds.length + 1;
    if (await linkLastRound(previousDirectory, createRoundDirectory(images, nextRound)))
      return { round: nextRound, transferToken: found.value.manifest.transferToken ?? '' };
  } catch {
    // its file system has no links, or somebody removes that save
  }
  removeRounds(images);
  return NO_BASE;
}

/** The images are whole: what they lack is in that directory; 0: nothing is. */
export function setBaseRound(images: string, round: number): void {
  createFinalDirectory(images, round);
  if (hasManifest(images)) writePrecopyRounds(images, round);
}

/** The last of these saves that has no memory in common with the very last: it is good where that is damaged. */
export async function findLastIndependent(
  checkpoints: readonly StoredCheckpoint[],
): Promise<StoredCheckpoint | undefined> {
  const oldestMemoryFiles = await Promise.all(
    checkpoints.map(({ directory }) => oldestMemoryInode(directory)),
  );
  return checkpoints[oldestMemoryFiles.map((inode) => inode !== oldestMemoryFiles.at(-1)).lastIndexOf(true)];
}

// Inode of what its memory begins with.
async function oldestMemoryInode(directory: string): Promise<number> {
  const [round] = roundsIn(directory);
  const oldestDirectory = round === undefined ? directory : roundDirectory(directory, round);
  const name = (await readdir(oldestDirectory)).find(isPagesFile) ?? '.';
  return (await lstat(join(oldestDirectory, name))).ino;
}

async function memoryBytes(directory: string): Promise<number> {
  const names = (await readdir(directory)).filter(isPagesFile);
  const sizes = await Promise.all(names.map(async (name) => (await lstat(join(directory, name))).size));
  return sizes.reduce((sum, size) => sum + size, 0);
}

async function linkRound(from: string, to: string): Promise<void> {
  for (const name of await readdir(from))
    if (!HASH_FILE_PATTERN.test(name) && name !== PARENT) await link(join(from, name), join(to, name));
}

// Only what krg-precopy can compare with. False: nothing of it.
async function linkLastRound(from: string, to: string): Promise<boolean> {
  const pids = (await readdir(from)).flatMap((name) => HASH_FILE_PATTERN.exec(name)?.[1] ?? []);
  const names = pids.flatMap((pid) => {
    const pagemap = `pagemap-${pid}.img`;
    return [pagemap, pagesFileName(from, pagesFileOf(join(from, pagemap)))];
  });
  for (const name of [...names, ...pids.map((pid) => `hashes-${pid}`)])
    await link(join(from, name), join(to, name));
  return names.length > 0 && (await copyChecksums(from, to, names));
}
