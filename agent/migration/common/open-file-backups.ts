// Backs up the files that a checkpointed process tree has open for writing. The program may later rename or
// delete such a file, and CRIU cannot restore the tree without the file. The home node therefore stores
// copies with the checkpoint, and recreates missing files before a restart.
import { join } from 'node:path';
import { writtenFiles } from '../../platform/criu/images';
import { listFilesUpTo } from '../../platform/daemon/private-directory';
import { idsOf, type FileUser } from '../../platform/linux/proc/credentials';
import { MAX_DESCRIPTORS } from '../../platform/native/user-files';
import type { HeldFile } from '../../platform/wire/control';
import type { AgentContext } from '../../context';
import { followHeldFiles } from '../preflight/replaced-files';
import type { TreeFacts } from '../preflight/tree-facts';
import { escapeNewlines } from '../preflight/tree-files';

const BATCH_SIZE = 64; // must match native/migration/user-files/file-backups.c
const BACKUP_NAME = /^open-\d+(\.access)?$/; // likewise
// No further batch starts at this total. The limit bounds the disk usage, and the time for which a job is frozen.
const MAX_TOTAL_BYTES = 256 << 20;
const NOT_ON_DISK = /^\/(dev|proc|sys|run)\//;
// Finds an empty, "." or ".." component, with which a prefix no longer tells where a path leads.
const NOT_CANONICAL = /\/\.{0,2}(\/|$)/;

/**
 * Copies the tree's writable files into the image directory `directory`, with the credentials of `user`.
 *
 * @param inodes the result of `listWrittenInodes`
 * @returns undefined on success, or an error message. An error, such as an already deleted file, makes the
 *   checkpoint unusable.
 */
export async function backUpOpenFiles(
  agent: Pick<AgentContext, 'files'>,
  directory: string,
  user: FileUser | 'root',
  inodes: readonly number[],
): Promise<string | undefined> {
  return backUpHeldFiles(agent, directory, user, withInodes(listWritablePaths(directory), inodes));
}

/**
 * Returns the inode number that a frozen tree holds for each path of `listWritablePaths(images)`. CRIU's images
 * have only the paths, and a rename of an ancestor can put another file of the user at such a path. homefs shows
 * the home node's inode numbers.
 *
 * @returns 0, which matches no file, for a path that has changed between the inspection and the dump
 */
export async function listWrittenInodes(
  { files }: Pick<AgentContext, 'files'>,
  images: string,
  { user, files: treeFiles }: Pick<TreeFacts, 'files' | 'user'>,
): Promise<number[]> {
  const byPath = new Map(treeFiles.map((file) => [file.path, file]));
  const held = listWritablePaths(images).map((path) => byPath.get(path) ?? byPath.get(escapeNewlines(path)));
  // On overlayfs, /proc/PID/maps may show another number than stat(2).
  const mapped = held.flatMap((file) =>
    file !== undefined && file.descriptors?.[0] === undefined ? file : [],
  );
  const found = mapped.length === 0 ? [] : await followHeldFiles(files, user, mapped);
  const mappedInodes = new Map(mapped.map((file, index) => [file, found[index]?.inode]));
  return held.map(
    (file) => (file && (file.descriptors?.[0]?.inode ?? mappedInodes.get(file) ?? file.inode)) ?? 0,
  );
}

/** Pairs the results of `listWritablePaths` and `listWrittenInodes`. */
export function withInodes(paths: readonly string[], inodes: readonly number[]): HeldFile[] {
  return paths.map((path, index) => ({ path, inode: inodes[index] ?? 0 }));
}

/** Lists the disk files that the images in `directory` have open for writing, in the order of the backups. */
export function listWritablePaths(directory: string): string[] {
  return listWritableFiles(directory).map(({ path }) => path);
}

/**
 * Splits a list with one item per writable file into batches that fit into a request to krg-user-files. `first` is
 * the position of a batch in the list, and thus the number of the batch's first backup.
 */
export function splitIntoBatches<Item>(items: readonly Item[]): { first: number; batch: Item[] }[] {
  return Array.from({ length: Math.ceil(items.length / BATCH_SIZE) }, (_, index) => {
    const first = index * BATCH_SIZE;
    return { first, batch: items.slice(first, first + BATCH_SIZE) };
  });
}

/**
 * Copies the files into `directory`, until the copies total `MAX_TOTAL_BYTES`. Resolves with undefined on success,
 * or with an error message.
 */
export async function backUpHeldFiles(
  { files }: Pick<AgentContext, 'files'>,
  directory: string,
  user: FileUser | 'root',
  held: readonly HeldFile[],
): Promise<string | undefined> {
  let totalBytes = 0;
  try {
    for (const { first, batch } of splitIntoBatches(held)) {
      await files.run('backup', { batch: { user: idsOf(user), directory, first }, files: batch });
      const backups = batch.flatMap((_, at) => listFilesUpTo(join(directory, `open-${first + at}`), 1) ?? []);
      for (const { size } of backups) totalBytes += size;
      if (totalBytes >= MAX_TOTAL_BYTES) break;
    }
    return undefined;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/**
 * Like `backUpOpenFiles`, but for images from a remote node, where the user's CRIU has listed the files. Accepts
 * only files that the remote node could already access through the homefs server `fileServer`. Does nothing
 * if there was no server, because the tree then used the remote node's own files.
 *
 * @returns undefined on success, or an error message
 */
export async function backUpServedFiles(
  agent: Pick<AgentContext, 'files' | 'fileServers'>,
  directory: string,
  user: FileUser | 'root',
  inodes: readonly number[],
  fileServer: number | undefined,
): Promise<string | undefined> {
  if (fileServer === undefined) return undefined;
  const mayWrite = await createWriteCheck(agent, user, fileServer);
  const forbiddenFile = listWritableFiles(directory).find(({ path }) => !mayWrite(path));
  return forbiddenFile === undefined
    ? backUpOpenFiles(agent, directory, user, inodes)
    : `${forbiddenFile.path} is listed as open for writing, but the remote node has no write access to it`;
}

/**
 * Creates a predicate that tests whether a process of `user` could have a file open for writing through the
 * homefs server `fileServer`. The predicate takes a path without symbolic links, as the kernel reports for
 * open files, and rejects every path that is not canonical.
 */
export async function createWriteCheck(
  { files, fileServers }: Pick<AgentContext, 'files' | 'fileServers'>,
  user: FileUser | 'root',
  fileServer: number,
): Promise<(path: string) => boolean> {
  const found = await files.find('root', '', await fileServers.hidden(user));
  const hidden = found.flatMap((file) => file?.path ?? []);
  const server = await fileServers.findServer(({ number }) => number === fileServer);
  return (path) =>
    !NOT_CANONICAL.test(path) &&
    !path.includes('\0') &&
    server !== undefined &&
    !hidden.some((item) => `${path}/`.startsWith(`${item}/`));
}

/**
 * Recreates missing files from their backups in `directory`. Ignores errors, because CRIU reports any file
 * that is still missing during the restore.
 */
export async function recreateOpenFiles(
  { files }: Pick<AgentContext, 'files'>,
  directory: string,
  user: FileUser | 'root',
): Promise<void> {
  const wanted = listWritableFiles(directory);
  try {
    for (const { first, batch } of splitIntoBatches(wanted))
      await files.run('recreate', {
        batch: { user: idsOf(user), directory, first },
        files: batch,
      });
  } catch {
    // After a timeout, the other batches would each wait for the same file system.
  }
}

/**
 * Returns whether `name` is that of a backup in a checkpoint. A backup must not be sent to another node, because
 * the file may lie outside the export list that the tree has received since the checkpoint.
 */
export function isBackupName(name: string): boolean {
  return BACKUP_NAME.test(name);
}

function listWritableFiles(directory: string): ReturnType<typeof writtenFiles> {
  return writtenFiles(directory)
    .filter(({ path }) => isOnDisk(path))
    .slice(0, MAX_DESCRIPTORS); // only forged images can have more
}

/** Returns whether `path` is absolute and outside /dev, /proc, /sys and /run, which a reboot clears. */
export function isOnDisk(path: string): boolean {
  return path.startsWith('/') && !NOT_ON_DISK.test(path);
}
