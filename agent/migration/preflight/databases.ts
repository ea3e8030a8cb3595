// Migration checks for SQLite databases in WAL mode and for LMDB databases, run on the source node. All
// processes that use such a database share memory through a mapped file, so the processes must run on one
// node. shared-resources.ts already finds the processes that have the file mapped. This module detects
// processes that open the database while a process tree is migrating.
import { cannotMigrate, refusal, RefusalError } from '../../../proto/errors';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readByteLocks } from '../../platform/linux/proc/machine';

/**
 * Every process that has a WAL database open locks this byte of the database's -shm file. The value is
 * UNIX_SHM_DMS in SQLite's os_unix.c.
 */
export const SQLITE_DMS_LOCK_OFFSET = 128;
const SQLITE_SHM_SUFFIX = '-shm'; // appended to the database's file name
const LMDB_LOCK_FILE_PATTERN = /\/lock\.mdb$|-lock$/;

/**
 * Returns the PID of another process on this node that has one of the databases of `processes` open, or
 * undefined if there is no such process.
 *
 * @param lockOffset the byte that every user of the database locks; pass 0 for LMDB
 */
export function findDatabaseSharer(
  processes: readonly NodeProcess[],
  lockOffset = SQLITE_DMS_LOCK_OFFSET,
): number | undefined {
  const locks = readByteLocks(lockOffset);
  const isInTree = (pid: number): boolean => processes.some(({ outerPid }) => outerPid === pid);
  const treeFiles = new Set(locks.filter(({ pid }) => isInTree(pid)).map(({ file }) => file));
  return locks.find(({ pid, file }) => treeFiles.has(file) && !isInTree(pid))?.pid;
}

/**
 * Builds the error for a process that cannot migrate because the process `sharer` uses the same database.
 *
 * @param lmdbLockPath the lock file of an LMDB database; undefined for an SQLite database
 */
export function sharedDatabaseError(
  { pid, stat }: NodeProcess,
  sharer: number,
  lmdbLockPath?: string,
): RefusalError {
  const cause =
    lmdbLockPath === undefined
      ? refusal('shared-sqlite-database', { other: sharer })
      : refusal('shared-lmdb-database', { path: lmdbLockPath, other: sharer });
  return new RefusalError(cannotMigrate(pid, stat.comm, cause));
}

/**
 * Returns whether the path is named like the lock file of an LMDB database. The database's users share memory
 * through the lock file, and each user locks the file's first byte.
 */
export function isLmdbLockFile({ link }: { readonly link: string }): boolean {
  return LMDB_LOCK_FILE_PATTERN.test(link);
}

/** Returns whether the path is named like the shared-memory file of an SQLite database in WAL mode. */
export function isSqliteShm({ path }: { readonly path: string }): boolean {
  return path.endsWith(SQLITE_SHM_SUFFIX);
}
