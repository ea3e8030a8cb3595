// Incremental checkpoints. A checkpoint stores the memory that changed since the previous checkpoint, and
// hard links to the rest, so deleting one checkpoint never damages another. The older layers are stored in
// numbered subdirectories, in the same layout as the pre-copy rounds of a migration.
import { link, lstat, readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { isSameOwner, ownerOf, type Owner } from '../../proto/owner';
import { mayExtendChain } from './policy/incremental-chain';
import { copyChecksums } from '../platform/criu/checksums';
import { pagesFileOf } from '../platform/criu/image-pagemaps';
import { isPagesFile, pagesFileName } from '../platform/criu/compressed-memory';
import {
  removeRounds,
  createRoundDirectory,
  PARENT,
  roundDirectory,
  roundsIn,
} from '../platform/criu/pre-dump-rounds';
import {
  findCheckpointAt,
  MANIFEST_FORMAT,
  type Manifest,
  type StoredCheckpoint,
  type CheckpointPaths,
} from './store';

const HASH_FILE_PATTERN = /^hashes-(\d+)$/; // page hashes that krg-precopy writes for each process

/** The previous checkpoint, on which an incremental checkpoint builds. */
export interface BaseCheckpoint {
  /**
   * The number of the round directory that holds the base's newest layer. 0 means no base, so all memory must
   * be written.
   */
  readonly round: number;
  /**
   * The token of the transfer that brought the base from a remote node, or empty. The next checkpoint request
   * includes the token, so that the remote node can tell which checkpoint is the base.
   */
  readonly transferToken: string;
}

/** The node that writes a checkpoint, and the owner of the tree. */
export interface CheckpointOrigin extends Pick<Manifest, 'node'> {
  readonly owner: Owner | undefined;
}

const NO_BASE: BaseCheckpoint = { round: 0, transferToken: '' };

/**
 * Hard-links the previous checkpoint into the new images directory, if the previous checkpoint can serve as a
 * base.
 */
export async function linkBaseCheckpoint(
  { version, directory, images }: CheckpointPaths,
  origin: CheckpointOrigin,
): Promise<BaseCheckpoint> {
  const previousDirectory = join(dirname(directory), `v${version - 1}`);
  const found = version > 1 ? await findCheckpointAt(previousDirectory, 0) : undefined;
  if (found?.ok !== true || !hasOrigin(found.value.manifest, origin)) return NO_BASE;
  try {
    const rounds = roundsIn(previousDirectory).map((round) => roundDirectory(previousDirectory, round));
    if (!mayExtendChain(await Promise.all([...rounds, previousDirectory].map(memoryBytes)))) return NO_BASE;
    for (const [index, round] of rounds.entries())
      await linkRound(round, createRoundDirectory(images, index + 1));
    const nextRound = rounds.length + 1;
    if (await linkLastRound(previousDirectory, createRoundDirectory(images, nextRound)))
      return { round: nextRound, transferToken: found.value.manifest.transferToken ?? '' };
  } catch {
    // The file system has no hard links, or the previous checkpoint is being deleted. Fall back to a full
    // checkpoint.
  }
  removeRounds(images);
  return NO_BASE;
}

// A node's page hashes are valid only for checkpoints written by the same node. The base may belong to an
// earlier holder of the PID, and whoever restores the new checkpoint can read all of the base's memory.
function hasOrigin(base: Manifest, { node, owner }: CheckpointOrigin): boolean {
  return (
    base.format === MANIFEST_FORMAT &&
    base.node === node &&
    base.taintedBy === undefined &&
    owner !== undefined &&
    isSameOwner(ownerOf(base), owner)
  );
}

/**
 * Returns the newest checkpoint that shares no memory files with the last checkpoint. That checkpoint is the
 * fallback if the last one is damaged.
 */
export async function findLastIndependent(
  checkpoints: readonly StoredCheckpoint[],
): Promise<StoredCheckpoint | undefined> {
  const oldestMemoryFiles = await Promise.all(
    checkpoints.map(({ directory }) => oldestMemoryInode(directory)),
  );
  return checkpoints[oldestMemoryFiles.map((inode) => inode !== oldestMemoryFiles.at(-1)).lastIndexOf(true)];
}

// Returns the inode of a pages file in the oldest layer, which all checkpoints of one chain share.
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

// Links the previous checkpoint's newest layer, but only for processes that have page hashes for krg-precopy
// to compare with. Returns false if the layer is unusable as a base.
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
