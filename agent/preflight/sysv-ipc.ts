// System V IPC: it belongs to a namespace, and only a whole namespace can move. A unit that has one to itself
// takes it along.
import type { UserRights } from '../../proto';
import { refusal, type Refusal } from '../../proto/errors';
import type { NodeProcess, ProcessTable } from '../linux/process-table';
import { readProcLink, type ProcMap } from '../linux/proc/proc';
import { readIpcUsers } from '../linux/proc/sysvipc';

interface Unit {
  readonly members: readonly NodeProcess[];
  readonly maps: readonly ProcMap[];
  /** Null: root. */
  readonly user: UserRights | null;
}

/**
 * Why the unit's System V IPC keeps it where it is. `reference`: a process in the common namespace of the
 * place where the unit runs.
 */
export function ipcReason(unit: Unit, table: ProcessTable, reference: number | 'self'): Refusal | undefined {
  const namespaces = new Set(
    unit.members.map((member) => readProcLink(member.hostPid, 'ns/ipc')).filter((link) => link !== undefined),
  ); // one that has just ended has none
  const common = readProcLink(reference, 'ns/ipc');
  const [namespace = common] = namespaces;
  if (namespaces.size > 1) return refusal('mixed-ipc-namespaces');
  if (namespace === common) return commonReason(unit);
  return unit.user === null ? strangerReason(unit, namespace, table) : refusal('ipc-namespace-needs-root');
}

function commonReason({ members, maps }: Unit): Refusal | undefined {
  const mapped = maps.find((map) => map.path.startsWith('/SYSV'));
  if (mapped !== undefined)
    return refusal('uses-sysv-ipc', { object: `System V shared memory (${mapped.path.replace(/ .*/, '')})` });
  const users = readIpcUsers();
  const used = members.map((member) => users.get(member.hostPid)).find((name) => name !== undefined);
  return used === undefined ? undefined : refusal('uses-sysv-ipc', { object: used });
}

function strangerReason(
  { members }: Unit,
  namespace: string | undefined,
  table: ProcessTable,
): Refusal | undefined {
  const hostPids = new Set(members.map((member) => member.hostPid));
  const stranger = table
    .all()
    .find((other) => !hostPids.has(other.hostPid) && readProcLink(other.hostPid, 'ns/ipc') === namespace);
  return stranger === undefined
    ? undefined
    : refusal('shared-ipc-namespace', { other: stranger.pid, comm: stranger.stat.comm });
}
