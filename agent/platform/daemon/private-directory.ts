// Creates and removes the agent's private directories, and checks their free disk space. The paths must be in
// locations where only root can replace a path component.
import { randomUUID } from 'node:crypto';
import {
  chmodSync,
  close,
  constants,
  existsSync,
  lstatSync,
  mkdirSync,
  opendirSync,
  openSync,
  renameSync,
  rmSync,
  statfsSync,
} from 'node:fs';
import { lstat, opendir, rm, rmdir, unlink } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { formatBytes } from '../../../scheduler/state/format';
import { replaceFile } from './replace-file';

const BYTES_PER_PROGRAM = 1 << 20; // enough for most programs' records and CRIU images, excluding memory
const MIN_FREE_BYTES = 64 << 20;
const MIN_FREE_INODES = 16_384;
const MIN_FREE_DIVISOR = 16;
const RESERVE_FILE = 'reserve';
const RESERVE_BYTES = 256 << 10; // a starting agent writes a few KiB
const MAX_INLINE_REMOVALS = 512;
const LARGE_FILE_BYTES = 1 << 20;

/** Creates a directory and any missing parents, accessible only to the owner. */
export function makePrivateDirectory(path: string): void {
  mkdirSync(path, { recursive: true, mode: 0o700 });
}

/**
 * Lets any user who can reach the directory, or has it open, enter the directory but not list its contents.
 */
export function makeTraversable(path: string): void {
  chmodSync(path, 0o711);
}

/**
 * Lists the regular files at or below `path`, with their sizes in bytes. Follows no symbolic links. Stops early
 * and returns undefined if there are more than `maxEntries` entries of any type.
 */
export function listFilesUpTo(
  path: string,
  maxEntries: number,
): { path: string; size: number }[] | undefined {
  const [entries, files] = [[path], [] as { path: string; size: number }[]];
  for (const entry of entries) {
    const stat = lstatSync(entry, { throwIfNoEntry: false });
    if (stat?.isFile() === true) files.push({ path: entry, size: stat.size });
    if (stat?.isDirectory() === true)
      entries.push(...readNames(entry, maxEntries + 1 - entries.length).map((name) => join(entry, name)));
    if (entries.length > maxEntries) return undefined;
  }
  return files;
}

/** Returns at most `maxCount` of the names in a directory. */
export function readNames(path: string, maxCount: number): string[] {
  const [directory, names] = [opendirSync(path), [] as string[]];
  try {
    for (let entry; names.length < maxCount && (entry = directory.readSync()) !== null;)
      names.push(entry.name);
    return names;
  } finally {
    directory.closeSync();
  }
}

/**
 * Removes a directory and its contents, if the directory exists. The path is free when the function returns, but
 * slow work continues in the background, because another node may have chosen the number and sizes of the files.
 *
 * @param trashDirectory holds a directory with many files during the removal; must be on the same file system
 */
export function removePrivateDirectory(path: string, trashDirectory = dirname(path)): void {
  const files = listFilesUpTo(path, MAX_INLINE_REMOVALS);
  if (files === undefined) {
    const trash = join(trashDirectory, `.removed-${randomUUID()}`);
    renameSync(path, trash);
    // Fails only if somebody else removes the files, such as the cleanup of leftovers.
    return void removeGradually(trash).catch(() => undefined);
  }
  // The kernel frees a file's pages at the last close(2), which runs in the thread pool.
  const held = files.filter(({ size }) => size > LARGE_FILE_BYTES).flatMap((file) => tryOpen(file.path));
  try {
    rmSync(path, { recursive: true, force: true });
  } finally {
    for (const descriptor of held) close(descriptor, () => undefined);
  }
}

function tryOpen(path: string): number[] {
  try {
    return [openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)];
  } catch {
    return [];
  }
}

/** Like `rm -rf`, for a path that only root can modify. Removes one file at a time, to keep the agent responsive. */
export async function removeTree(path: string): Promise<void> {
  const status = await lstat(path).catch(() => undefined);
  if (status?.isDirectory() === true) await removeGradually(path).catch(() => undefined);
  await rm(path, { recursive: true, force: true }); // also reports a lasting error
}

// fs.rm() would start the removal of all files at once, in one turn of the event loop.
async function removeGradually(path: string): Promise<void> {
  for await (const entry of await opendir(path))
    await (entry.isDirectory() ? removeGradually : unlink)(join(path, entry.name));
  await rmdir(path);
}

/**
 * Checks that the run and state directories have space for the records and images of one more program.
 * `memoryBytes` is the part of the program's memory that is temporarily stored there too.
 *
 * @returns the reason, worded to follow the node's name, or undefined if there is enough space
 */
export function diskFullReason(
  { run, state }: { readonly run: string; readonly state: string },
  memoryBytes = 0,
): string | undefined {
  const needed = BYTES_PER_PROGRAM + memoryBytes;
  for (const directory of [run, state]) {
    const freeBytes = freeBytesIn(directory);
    if (freeBytes < needed)
      return `has only ${formatBytes(freeBytes)} free in ${directory}, but up to ${formatBytes(needed)} is needed`;
  }
  return undefined;
}

/**
 * Whether the file system still has a safety margin of free space and inodes. Incoming CRIU images can come
 * from any user and must not fill the disk. native/migration/memory/disk-margin.h applies the same rule.
 *
 * @param addedBytes the size of a file that is about to be written
 */
export function hasFreeSpaceMargin(directory: string, addedBytes = 0): boolean {
  const { bavail, blocks, bsize, ffree, files } = statfsSync(directory);
  return (
    bavail * bsize - addedBytes >= Math.min((blocks * bsize) / MIN_FREE_DIVISOR, MIN_FREE_BYTES) &&
    ffree >= Math.min(files / MIN_FREE_DIVISOR, MIN_FREE_INODES)
  );
}

/**
 * Creates a reserve file if there is space for it. An agent that starts on a full disk deletes the file to
 * get space for its own state.
 */
export function ensureReserveFile(directory: string): void {
  const file = join(directory, RESERVE_FILE);
  if (existsSync(file) || freeBytesIn(directory) < BYTES_PER_PROGRAM) return;
  replaceFile(file, '0'.repeat(RESERVE_BYTES)); // a sparse file would reserve no space
}

/** Deletes the reserve file if the disk is almost full. Called at agent startup. */
export function releaseReserveIfFull(directory: string): void {
  if (freeBytesIn(directory) < RESERVE_BYTES) rmSync(join(directory, RESERVE_FILE), { force: true });
}

function freeBytesIn(directory: string): number {
  const { bavail, bsize } = statfsSync(directory);
  return bavail * bsize;
}
