// LMDB's databases that a unit has open when it leaves home: nobody else there may have them open, or open them from
// then on, since their programs share memory through a file.
import { cannotMigrate, refusal, RefusalError } from '../../../proto/errors';
import type { ImageLock } from '../../platform/criu/image-locks';
import type { NodeProcess } from '../../platform/linux/process-table';
import { hasLockAt, type ProcFd } from '../../platform/linux/proc/proc';
import { isLmdbLockFile } from '../preflight/databases';
import type { IgnoredLocks } from '../preflight/tree-facts';
import type { AgentContext } from '../../context';
import { hasHomeFiles } from '../trees/tree-sandbox';
import type { FrozenTree, FrozenTrees } from './frozen-trees';

type Dependencies = Pick<AgentContext, 'cgroups' | 'files' | 'guests' | 'log' | 'table'>;

/** A process that has such a database open, and the descriptor of its lock file. */
export interface LmdbLockHolder extends Pick<NodeProcess, 'pid' | 'outerPid'> {
  readonly fd: Pick<ProcFd, 'fd' | 'link' | 'inode'>;
}

/**
 * Keeps others from the databases of a unit that still runs, if locks on these files go with it. Rejects when somebody
 * has one open.
 */
export async function lockLmdbExclusively(
  agent: Dependencies,
  frozen: FrozenTrees,
  tree: FrozenTree,
  root: NodeProcess,
  isTransferable: IgnoredLocks,
): Promise<LmdbLockHolder[]> {
  if (hasHomeFiles(agent, root)) return [];
  const processes = agent.table.treeOf(root);
  const found = await agent.files.descriptors(processes.map(({ outerPid }) => outerPid));
  if ('reason' in found) return []; // which is said when it is frozen
  const holders = processes.flatMap(({ pid, outerPid }, index) =>
    (found.open[index] ?? [])
      .filter(
        (fd) =>
          isLmdbLockFile(fd) && isTransferable('POSIX', fd.link) && hasLockAt(outerPid, fd.fd, 'READ', 0),
      )
      .map((fd) => ({ pid, outerPid, fd })),
  );
  if (holders.length === 0) return [];
  frozen.update(tree, { lmdbLocks: holders.map(formatHolderArg) }); // first: who comes after this agent gives them back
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

/** Others at home may open them again. Before the unit runs on: its next move takes them for itself. */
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

/** As krg-user-files hands them to the krg-homefs that will have them for the unit. */
export function lmdbHandoverArgs(holders: readonly LmdbLockHolder[]): string[] {
  const HOMEFS_OWNED_LOCK = 2; // native/lib/lock-copies.h
  return groupByDatabase(holders).flatMap(([first, ...rest]) =>
    [first, ...rest].map(({ pid }) => `${pid}:${first.fd.fd}:${first.outerPid}:${HOMEFS_OWNED_LOCK}`),
  );
}

/** The locks that their programs believe to have. */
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

// Those of one database.
function groupByDatabase(holders: readonly LmdbLockHolder[]): [LmdbLockHolder, ...LmdbLockHolder[]][] {
  const groups = new Map<number, [LmdbLockHolder, ...LmdbLockHolder[]]>();
  for (const holder of holders) {
    const group = groups.get(holder.fd.inode);
    if (group === undefined) groups.set(holder.fd.inode, [holder]);
    else group.push(holder);
  }
  return [...groups.values()];
}

function formatHolderArg({ pid, outerPid, fd }: LmdbLockHolder): string {
  return `${pid}:${outerPid}:${fd.fd}`;
}
