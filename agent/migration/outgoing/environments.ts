// LMDB's databases that a unit has open when it leaves home: nobody else there may have them open, or open them from
// then on, since their programs share memory through a file.
import { cannotMigrate, refusal, RefusalError } from '../../../proto/errors';
import type { ImageLock } from '../../criu/image-locks';
import type { NodeProcess } from '../../linux/process-table';
import { hasLockAt, type ProcFd } from '../../linux/proc/proc';
import { isEnvironment } from '../../preflight/databases';
import type { IgnoredLocks } from '../../preflight/unit-facts';
import type { Machine } from '../../units/machine';
import { hasHomeFiles } from '../../units/unit-room';
import type { FrozenUnit, FrozenUnits } from './frozen-units';

/** A process that has such a database open, and the descriptor of its lock file. */
export interface Environment extends Pick<NodeProcess, 'pid' | 'hostPid'> {
  readonly fd: Pick<ProcFd, 'fd' | 'link' | 'inode'>;
}

/**
 * Keeps others from the databases of a unit that still runs, if locks on these files go with it. Rejects when somebody
 * has one open.
 */
export async function takeEnvironments(
  agent: Machine,
  frozen: FrozenUnits,
  unit: FrozenUnit,
  root: NodeProcess,
  isGoing: IgnoredLocks,
): Promise<Environment[]> {
  if (hasHomeFiles(agent, root)) return [];
  const members = agent.table.unitOf(root);
  const found = await agent.files.descriptors(members.map(({ hostPid }) => hostPid));
  if ('reason' in found) return []; // which is said when it is frozen
  const open = members.flatMap(({ pid, hostPid }, at) =>
    (found.open[at] ?? [])
      .filter((fd) => isEnvironment(fd) && isGoing('POSIX', fd.link) && hasLockAt(hostPid, fd.fd, 'READ', 0))
      .map((fd) => ({ pid, hostPid, fd })),
  );
  if (open.length === 0) return [];
  frozen.write(unit, { environments: open.map(wordOf) }); // first: who comes after this agent gives them back
  for (const group of groupsOf(open))
    await agent.files.run(['take', ...group.map(wordOf)]).catch((error: unknown) => {
      const why = error instanceof Error ? error.message : String(error);
      throw new RefusalError(
        cannotMigrate(
          root.pid,
          root.stat.comm,
          refusal('lmdb-lock-failed', { path: group[0]?.fd.link ?? '', error: why }),
        ),
      );
    });
  return open;
}

/** Others at home may open them again. Before the unit runs on: its next move takes them for itself. */
export async function shareEnvironments({ files, log }: Machine, { record }: FrozenUnit): Promise<void> {
  const { pid, environments = [] } = record;
  if (environments.length === 0) return;
  await files.run(['share', ...environments]).catch((error: unknown) => {
    log.warn({ pid, error: String(error) }, 'an LMDB database of it stays closed to others');
  });
}

/** As krg-files hands them to the krg-room that will have them for the unit. */
export function handedEnvironments(open: readonly Environment[]): string[] {
  const OF_ROOM = 2; // native/lib/lock-copies.h
  return groupsOf(open).flatMap(([first, ...others]) =>
    [first, ...others].map(({ pid }) => `${pid}:${first.fd.fd}:${first.hostPid}:${OF_ROOM}`),
  );
}

/** The locks that their programs believe to have. */
export function locksOfEnvironments(open: readonly Environment[]): ImageLock[] {
  return open.flatMap((one) => {
    const { pid } = one;
    const lock = { pid, fd: one.fd.fd, kind: 'POSIX', length: 1 };
    const reads = hasLockAt(one.hostPid, one.fd.fd, 'WRITE', pid)
      ? [{ ...lock, write: true, start: pid }]
      : [];
    return [{ ...lock, write: false, start: 0 }, ...reads];
  });
}

// Those of one database.
function groupsOf(open: readonly Environment[]): [Environment, ...Environment[]][] {
  const groups = new Map<number, [Environment, ...Environment[]]>();
  for (const one of open) {
    const group = groups.get(one.fd.inode);
    if (group === undefined) groups.set(one.fd.inode, [one]);
    else group.push(one);
  }
  return [...groups.values()];
}

function wordOf({ pid, hostPid, fd }: Environment): string {
  return `${pid}:${hostPid}:${fd.fd}`;
}
