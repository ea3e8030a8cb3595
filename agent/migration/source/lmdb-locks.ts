// Locks the LMDB databases of a process tree that leaves its home node. Processes that use an LMDB database
// share memory through its lock file, and that memory cannot be shared across nodes. No other process on the
// home node may therefore have the database open, or open the database while the tree is remote.
import { cannotMigrate, refusal, RefusalError } from '../../../proto/errors';
import type { ImageLock } from '../../platform/criu/image-locks';
import type { Owner } from '../../../proto';
import { anyUserRef, processRef, refSuffix, type ProcessRef } from '../../platform/linux/proc/process-ref';
import type { NodeProcess } from '../../platform/linux/process-table';
import { hasLockAt, type ProcFd } from '../../platform/linux/proc/proc';
import { isLmdbLockFile } from '../preflight/databases';
import type { IgnoredLocks } from '../preflight/tree-facts';
import type { AgentContext } from '../../context';
import { hasHomeFiles } from '../trees/tree-sandbox';
import type { FrozenTree, FrozenTrees } from './frozen-trees';

type Dependencies = Pick<AgentContext, 'cgroups' | 'files' | 'guests' | 'log' | 'table'>;

/** A process that has an LMDB database open, and its descriptor of the database's lock file. */
export interface LmdbLockHolder extends ProcessRef {
  readonly pid: number;
  readonly fd: Pick<ProcFd, 'fd' | 'link' | 'inode'>;
}

/**
 * Locks the tree's LMDB databases exclusively, before the freeze. Skips databases whose locks cannot migrate
 * according to `isTransferable`. Locks nothing if the tree already uses homefs.
 *
 * @throws {RefusalError} if another process has one of the databases open
 */
export async function lockLmdbExclusively(
  agent: Dependencies,
  frozen: FrozenTrees,
  tree: FrozenTree,
  { root, owner }: { readonly root: NodeProcess; readonly owner: Owner },
  isTransferable: IgnoredLocks,
): Promise<LmdbLockHolder[]> {
  if (hasHomeFiles(agent, root)) return [];
  const processes = agent.table.treeOf(root);
  const found = await agent.files.descriptors(processes.map(anyUserRef));
  if ('reason' in found) return []; // The preflight check after the freeze reports this error.
  const holders = processes.flatMap(({ pid, outerPid, stat }, index) =>
    (found.open[index] ?? [])
      .filter(
        (fd) =>
          isLmdbLockFile(fd) && isTransferable('POSIX', fd.link) && hasLockAt(outerPid, fd.fd, 'READ', 0),
      )
      .map((fd) => ({ ...processRef({ outerPid, stat }, owner), pid, fd })),
  );
  if (holders.length === 0) return [];
  // Record first, so that a restarted agent can release the locks after a crash.
  frozen.update(tree, { lmdbLocks: holders.map(formatHolderArg) });
  for (const group of groupByDatabase(holders))
    await agent.files.run(['lock-exclusive', ...group.map(formatHolderArg)]).catch((error: unknown) => {
      const reason = error instanceof Error ? error.message : String(error);
      throw new RefusalError(
        cannotMigrate(
          root.pid,
          root.stat.comm,
          refusal('lmdb-lock-failed', { path: group[0]?.fd.link ?? '', error: reason }),
        ),
      );
    });
  return holders;
}

/**
 * Lets other processes open the tree's LMDB databases again, during a rollback. Must finish before the tree
 * resumes, because the tree's next migration takes the exclusive locks again.
 */
export async function restoreSharedLmdbLocks(
  { files, log }: Dependencies,
  { record }: FrozenTree,
): Promise<void> {
  const { pid, lmdbLocks = [] } = record;
  if (lmdbLocks.length === 0) return;
  await files.run(['lock-shared', ...lmdbLocks]).catch((error: unknown) => {
    log.warn({ pid, error: String(error) }, 'cannot release the exclusive lock on an LMDB database');
  });
}

/**
 * Formats the arguments with which krg-user-files hands the exclusive locks to the homefs server that will
 * hold them for the tree. The holders were found before the freeze, and the server runs as the user. A holder
 * that is not among the `frozen` processes is therefore skipped: it may run a setuid program by now.
 */
export function lmdbHandoverArgs(
  holders: readonly LmdbLockHolder[],
  frozen: ReadonlyMap<number, ProcessRef>,
): string[] {
  const LOCK_KIND_SANDBOX = 2; // LOCK_KIND_SANDBOX in native/lib/lock-copies.h
  return groupByDatabase(holders.filter(({ pid }) => frozen.has(pid))).flatMap((group) => {
    const [{ fd, outerPid }] = group;
    const source = `${fd.fd}:${outerPid}:${LOCK_KIND_SANDBOX}${refSuffix(group[0])}`;
    return group.map(({ pid }) => `${pid}:${source}`);
  });
}

/**
 * Returns the locks that LMDB expects each process to hold, for the CRIU images: a read lock on byte 0, and
 * for a reader, a write lock on the byte at the offset of its PID.
 */
export function lmdbImageLocks(holders: readonly LmdbLockHolder[]): ImageLock[] {
  return holders.flatMap((holder) => {
    const { pid } = holder;
    const lock = { pid, fd: holder.fd.fd, kind: 'POSIX', length: 1 };
    const readerLocks = hasLockAt(holder.outerPid, holder.fd.fd, 'WRITE', pid)
      ? [{ ...lock, write: true, start: pid }]
      : [];
    return [{ ...lock, write: false, start: 0 }, ...readerLocks];
  });
}

function groupByDatabase(holders: readonly LmdbLockHolder[]): [LmdbLockHolder, ...LmdbLockHolder[]][] {
  const groups = new Map<number, [LmdbLockHolder, ...LmdbLockHolder[]]>();
  for (const holder of holders) {
    const group = groups.get(holder.fd.inode);
    if (group === undefined) groups.set(holder.fd.inode, [holder]);
    else group.push(holder);
  }
  return [...groups.values()];
}

function formatHolderArg(holder: LmdbLockHolder): string {
  return `${holder.pid}:${holder.outerPid}:${holder.fd.fd}${refSuffix(holder)}`;
}
