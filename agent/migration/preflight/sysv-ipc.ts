// Preflight check for System V IPC, on the source node. IPC objects belong to an IPC namespace, and CRIU can
// only migrate a whole namespace. A process tree that uses IPC can therefore migrate only with a private
// namespace.
import type { UserCredentials } from '../../../proto';
import { refusal, type Refusal } from '../../../proto/errors';
import { TimeSlice } from '../../platform/daemon/time-slice';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import { readProcLink, readUptimeMs, TICK_MS, type ProcMap } from '../../platform/linux/proc/proc';
import { readIpcUsers, readSemaphoreSets, type SemaphoreSet } from '../../platform/linux/proc/sysvipc';
import { decodeReplies } from '../../platform/linux/helper-calls';
import type { UserFiles } from '../../platform/native/user-files';
import { waitsForSemaphore } from './blocked-calls';
import { liveThreadOf } from './process-limits';

// Any user can create thousands of sets. The sets of the tree's own user come first.
const MAX_SETS_CHECKED = 256;
const CHANGE_TIME_ERROR_MS = 1100; // The kernel records whole seconds of a coarse clock.
const MAX_PATH_BYTES = 256;

interface TreeIpc {
  readonly processes: readonly NodeProcess[];
  readonly maps: readonly ProcMap[];
  /** The tree's credentials. */
  readonly user: UserCredentials | 'root';
}

/**
 * Returns a refusal if System V IPC prevents the tree's migration, and undefined otherwise.
 *
 * @param reference a process in the IPC namespace that the tree would have without a private namespace
 */
export async function ipcReason(
  tree: TreeIpc,
  { table, files }: { readonly table: ProcessTable; readonly files: Pick<UserFiles, 'procMemory' | 'run'> },
  reference: number | 'self',
): Promise<Refusal | undefined> {
  const namespaces = new Set(
    tree.processes
      .map((process) => readProcLink(process.outerPid, 'ns/ipc'))
      .filter((link) => link !== undefined),
  ); // a process that has just exited has no link
  const nodeNamespace = readProcLink(reference, 'ns/ipc');
  const [namespace = nodeNamespace] = namespaces;
  if (namespaces.size > 1) return refusal('mixed-ipc-namespaces');
  if (namespace === nodeNamespace) return nodeIpcReason(tree) ?? (await semaphoreReason(files, tree));
  return tree.user === 'root'
    ? sharedNamespaceReason(tree, namespace, table)
    : refusal('ipc-namespace-needs-root');
}

function nodeIpcReason({ processes, maps }: TreeIpc): Refusal | undefined {
  const mapped = maps.find((map) => map.path.startsWith('/SYSV'));
  if (mapped !== undefined)
    return refusal('uses-sysv-ipc', { object: `System V shared memory (${mapped.path.replace(/ .*/, '')})` });
  const users = readIpcUsers();
  const used = processes.map((process) => users.get(process.outerPid)).find((name) => name !== undefined);
  return used === undefined ? undefined : refusal('uses-sysv-ipc', { object: used });
}

// Finds a process that waits for a semaphore, or was the last to change one, or is likely to use one later.
async function semaphoreReason(
  files: Pick<UserFiles, 'procMemory' | 'run'>,
  { processes, user }: TreeIpc,
): Promise<Refusal | undefined> {
  const sets = readSemaphoreSets();
  if (sets.length === 0) return undefined;
  const uid = user === 'root' ? 0 : user.uid;
  const setIds = sets
    .sort((a, b) => Number(b.creator === uid) - Number(a.creator === uid))
    .slice(0, MAX_SETS_CHECKED)
    .map(({ id }) => Number(id));
  const outerPids = processes.map(({ outerPid }) => outerPid);
  const isUsed =
    waitsForSemaphore(processes) ||
    decodeReplies('SemaphoreUser', await files.run('semaphore-user', { outerPids, setIds })).length > 0;
  return isUsed
    ? refusal('uses-sysv-ipc', { object: 'a System V semaphore' })
    : await likelyUserReason(
        files,
        processes,
        sets.filter(({ creator }) => creator === uid),
      );
}

// The kernel does not record who knows a set's ID. A process counts as a user of its user's `sets` if one has
// changed during the process's life, and the process imports semop(2). A guest's sets would be the remote node's,
// so a guess must not keep a guest there.
async function likelyUserReason(
  files: Pick<UserFiles, 'procMemory'>,
  processes: readonly NodeProcess[],
  sets: readonly SemaphoreSet[],
): Promise<Refusal | undefined> {
  const latest = sets.reduce<SemaphoreSet | undefined>(
    (found, set) => (found === undefined || set.changedS > found.changedS ? set : found),
    undefined,
  );
  if (latest === undefined) return undefined;
  const bootMs = Date.now() - readUptimeMs();
  const candidates = processes.filter(
    ({ kind, stat }) =>
      kind === 'local' && bootMs + stat.startTicks * TICK_MS < latest.changedS * 1000 + CHANGE_TIME_ERROR_MS,
  );
  const importers = await files.procMemory.read('semop-importer', candidates, MAX_PATH_BYTES);
  const user = candidates.find((_, index) => importers[index]?.length !== 0);
  return user && refusal('may-use-semaphore', { pid: user.pid, id: latest.id });
}

async function sharedNamespaceReason(
  { processes }: TreeIpc,
  namespace: string | undefined,
  table: ProcessTable,
): Promise<Refusal | undefined> {
  const outerPids = new Set(processes.map((process) => process.outerPid));
  const timeSlice = new TimeSlice();
  for (const other of table.all()) {
    if (!outerPids.has(other.outerPid) && readProcLink(liveThreadOf(other), 'ns/ipc') === namespace)
      return refusal('shared-ipc-namespace', { other: other.pid, comm: other.stat.comm });
    await timeSlice.yieldIfExpired();
  }
  return undefined;
}
