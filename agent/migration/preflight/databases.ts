// SQLite's databases with journal_mode=wal: programs that have one open share memory through a file, and so must be on
// one node. Who has that memory mapped is found like any other; this is about who opens it while a unit moves.
import { cannotMigrate, refusal, RefusalError } from '../../../proto/errors';
import type { NodeProcess } from '../../platform/linux/process-table';
import { readByteLocks } from '../../platform/linux/proc/machine';

/** Whoever has one open has a lock on this byte of its memory: UNIX_SHM_DMS of SQLite's os_unix.c. */
export const SQLITE_DMS_LOCK_OFFSET = 128;
const SQLITE_SHM_SUFFIX = '-shm'; // behind the name of the database
const LMDB_LOCK_FILE_PATTERN = /\/lock\.mdb$|-lock$/;

/** The PID of another process of this node that has a database open which one of these has open, too. */
export function findDatabaseSharer(
  processes: readonly NodeProcess[],
  lockOffset = SQLITE_DMS_LOCK_OFFSET,
): number | undefined {
  const locks = readByteLocks(lockOffset);
  const isInTree = (pid: number): boolean => processes.some(({ outerPid }) => outerPid === pid);
  const treeFiles = new Set(locks.filter(({ pid }) => isInTree(pid)).map(({ file }) => file));
  return locks.find(({ pid, file }) => treeFiles.has(file) && !isInTree(pid))?.pid;
}

/** `environment`: the lock file of an LMDB database; else it is one of SQLite's. */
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
 * Whether this may be the lock file of an LMDB database. Its programs share memory through that, and have a lock on its
 * first byte.
 */
export function isLmdbLockFile({ link }: { readonly link: string }): boolean {
  return LMDB_LOCK_FILE_PATTERN.test(link);
}

export function isSqliteShm({ path }: { readonly path: string }): boolean {
  return path.endsWith(SQLITE_SHM_SUFFIX);
}
