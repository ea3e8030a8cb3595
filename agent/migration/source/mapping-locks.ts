// Finds flock(2) locks that only a mapping keeps. Such a lock belongs to the open file, which a mapping keeps alive
// after close(2). A migration passes locks on through descriptors (file-locks.ts), and would lose this lock.
import { ok, type FileLock__Output, type Result } from '../../../proto';
import { refusal, type Refusal } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { readFlocks } from '../../platform/linux/proc/lock-table';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { TreeFacts } from '../preflight/tree-facts';
import { hasHomeFiles, sandboxRefOf } from '../trees/tree-sandbox';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guests' | 'peers'>;

const RPC_TIMEOUT_MS = 5000;

/**
 * Returns a refusal if a process of the tree has locked a data file that the tree has mapped and closed. Listing the
 * locks is slow, so code and the distribution's files, which every program maps, are not checked.
 *
 * Neither is a shared writable mapping. Java locks its file of performance counters in that way, so a refusal would
 * keep every Java program from migrating.
 */
export async function mappingLockReason(
  agent: Dependencies,
  root: NodeProcess,
  { files, maps, processes }: Pick<TreeFacts, 'files' | 'maps' | 'processes'>,
): Promise<Refusal | undefined> {
  const code = new Set(maps.filter(({ perms }) => perms[2] === 'x').map(({ path }) => path));
  const pathsByInode = new Map(
    files
      .filter(({ use, descriptors = [] }) => use === 'mapped' && descriptors.length === 0)
      .filter(({ path }) => !code.has(path) && !path.startsWith('/usr/'))
      .map(({ inode, path }) => [inode, path]),
  );
  if (pathsByInode.size === 0) return undefined;
  const pidsByOuterPid = new Map(processes.map(({ outerPid, pid }) => [outerPid, pid]));
  const pids = new Set(pidsByOuterPid.values());
  const [local, atHome] = await Promise.all([readFlocks(), listFlocksAtHome(agent, root)]);
  if (!atHome.ok) return atHome.error;
  const lock = [
    ...local.map(({ outerPid, inode }) => ({ pid: pidsByOuterPid.get(outerPid) ?? 0, inode })),
    ...atHome.value,
  ].find(({ pid, inode }) => pids.has(pid) && pathsByInode.has(inode));
  return lock && refusal('lock-cannot-migrate', { pid: lock.pid, path: pathsByInode.get(lock.inode) ?? '' });
}

async function listFlocksAtHome(agent: Dependencies, root: NodeProcess): Promise<Result<FileLock__Output[]>> {
  const sandbox = hasHomeFiles(agent, root) ? sandboxRefOf(agent, root) : undefined;
  if (sandbox === undefined) return ok([]);
  const reply = await agent.peers.call(sandbox.home, 'FileLocks', { id: sandbox.id }, RPC_TIMEOUT_MS);
  if (!reply.ok) return reply;
  return ok(reply.value.locks.filter(({ kind }) => kind === 'FLOCK'));
}
