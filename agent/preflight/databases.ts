// SQLite's databases with journal_mode=wal: programs that have one open share memory through a file, and so must be on
// one node. Who has that memory mapped is found like any other; this is about who opens it while a unit moves.
import { cannotMigrate, refusal, RefusalError } from '../../proto/errors';
import type { NodeProcess } from '../linux/process-table';
import { readByteLocks } from '../linux/proc/machine';

/** Whoever has one open has a lock on this byte of its memory: UNIX_SHM_DMS of SQLite's os_unix.c. */
export const PRESENCE = 128;
const MEMORY = '-shm'; // behind the name of the database
const ENVIRONMENT = /\/lock\.mdb$|-lock$/;

/** The PID of another process of this node that has a database open which one of these has open, too. */
export function findSharer(members: readonly NodeProcess[], at = PRESENCE): number | undefined {
  const locks = readByteLocks(at);
  const isMember = (pid: number): boolean => members.some(({ hostPid }) => hostPid === pid);
  const own = new Set(locks.filter(({ pid }) => isMember(pid)).map(({ file }) => file));
  return locks.find(({ pid, file }) => own.has(file) && !isMember(pid))?.pid;
}

/** `environment`: the lock file of an LMDB database; else it is one of SQLite's. */
export function sharedDatabase(
  { pid, stat }: NodeProcess,
  sharer: number,
  environment?: string,
): RefusalError {
  const cause =
    environment === undefined
      ? refusal('shared-sqlite-database', { other: sharer })
      : refusal('shared-lmdb-database', { path: environment, other: sharer });
  return new RefusalError(cannotMigrate(pid, stat.comm, cause));
}

/**
 * Whether this may be the lock file of an LMDB database. Its programs share memory through that, and have a lock on its
 * first byte.
 */
export function isEnvironment({ link }: { readonly link: string }): boolean {
  return ENVIRONMENT.test(link);
}

export function isDatabaseMemory({ path }: { readonly path: string }): boolean {
  return path.endsWith(MEMORY);
}
