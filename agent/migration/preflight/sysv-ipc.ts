// Preflight check for System V IPC, on the source node. IPC objects belong to an IPC namespace, and CRIU can
// only migrate a whole namespace. A process tree that uses IPC can therefore migrate only with a private
// namespace.
import type { UserCredentials } from '../../../proto';
import { refusal, type Refusal } from '../../../proto/errors';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';
import { readProcLink, type ProcMap } from '../../platform/linux/proc/proc';
import { readIpcUsers } from '../../platform/linux/proc/sysvipc';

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
export function ipcReason(
  tree: TreeIpc,
  table: ProcessTable,
  reference: number | 'self',
): Refusal | undefined {
  const namespaces = new Set(
    tree.processes
      .map((process) => readProcLink(process.outerPid, 'ns/ipc'))
      .filter((link) => link !== undefined),
  ); // a process that has just exited has no link
  const nodeNamespace = readProcLink(reference, 'ns/ipc');
  const [namespace = nodeNamespace] = namespaces;
  if (namespaces.size > 1) return refusal('mixed-ipc-namespaces');
  if (namespace === nodeNamespace) return nodeIpcReason(tree);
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

function sharedNamespaceReason(
  { processes }: TreeIpc,
  namespace: string | undefined,
  table: ProcessTable,
): Refusal | undefined {
  const outerPids = new Set(processes.map((process) => process.outerPid));
  const outsider = table
    .all()
    .find((other) => !outerPids.has(other.outerPid) && readProcLink(other.outerPid, 'ns/ipc') === namespace);
  return outsider === undefined
    ? undefined
    : refusal('shared-ipc-namespace', { other: outsider.pid, comm: outsider.stat.comm });
}
