// Describes the parent, the session leader and the group leader of a tree's root, for the processes that stand in
// for them on the target node. See docs/design/pids-and-proc.md.
import { ownerUid, type Owner, type TreeDescription } from '../../../proto';
import { readStat, readStatus, readStatusText } from '../../platform/linux/proc/proc';
import { STAND_IN_COMM, type NodeProcess, type ProcessTable } from '../../platform/linux/process-table';

const SHIM_COMM = 'krg-shim';
const MAX_ANCESTORS = 256;

type Leader = NonNullable<TreeDescription['sessionLeader']>;

/**
 * Returns the fields of a description that keep getppid(2), getsid(2) and getpgrp(2) constant. If a guest's shim
 * leads its session or is its parent, the next shim gets the same PID.
 *
 * @param isGuest whether the root has migrated before
 */
export function describeParent(
  table: Pick<ProcessTable, 'byOuterPid'>,
  { outerPid, parentOuterPid }: NodeProcess,
  owner: Owner,
  isGuest: boolean,
): Pick<
  TreeDescription,
  'shimPid' | 'hasStandIn' | 'maySignalParent' | 'sessionLeader' | 'keepsSession' | 'groupLeader'
> {
  const [status, parentStatus] = [readStatusText(outerPid) ?? '', readStatusText(parentOuterPid) ?? ''];
  const [, real, saved] = /^Uid:\t(\d+)\t\d+\t(\d+)/m.exec(parentStatus) ?? [];
  const maySignalParent = [real, saved].includes(String(ownerUid(owner)));
  // A stand-in takes the leader's PID on the target, so the leader itself must be unable to follow. An ancestor
  // cannot migrate while a descendant is remote.
  const ancestors = ancestorsOf(table, parentOuterPid);
  const staysBehind = (leader: number): boolean => {
    const helper = table.byOuterPid(leader)?.kind === 'krg' ? readStat(leader)?.comm : undefined;
    return helper === STAND_IN_COMM || (ancestors.has(leader) && helper !== SHIM_COMM);
  };
  const ownSession = describeLeader(status, 'NSsid', staysBehind);
  const leaders = {
    // The root's siblings share the parent's stand-in, and may need the session even if the root does not.
    sessionLeader: ownSession ?? describeLeader(parentStatus, 'NSsid', staysBehind),
    keepsSession: ownSession !== null,
    groupLeader: describeLeader(status, 'NSpgid', staysBehind),
  };
  const shim = isGuest
    ? describeShim(outerPid, parentOuterPid, leaders.keepsSession)
    : { shimPid: 0, hasStandIn: true };
  return { ...shim, maySignalParent, ...leaders };
}

function describeShim(
  outerPid: number,
  parentOuterPid: number,
  keepsSession: boolean,
): Pick<TreeDescription, 'shimPid' | 'hasStandIn'> {
  const parentComm = readStat(parentOuterPid)?.comm;
  const hasStandIn = parentComm === STAND_IN_COMM;
  if (keepsSession && parentComm !== SHIM_COMM) return { shimPid: 0, hasStandIn };
  // Without a stand-in, the shim itself is the parent.
  const shimOuterPid = parentComm === SHIM_COMM ? parentOuterPid : (readStat(outerPid)?.session ?? 0);
  const shimPid = shimOuterPid === outerPid ? 0 : (readStatus(shimOuterPid)?.nsPids.at(-1) ?? 0);
  return { shimPid, hasStandIn };
}

// Returns the outer PIDs of a process and its ancestors.
function ancestorsOf(table: Pick<ProcessTable, 'byOuterPid'>, outerPid: number): Set<number> {
  const found = new Set<number>();
  for (
    let pid = outerPid;
    pid > 0 && found.size < MAX_ANCESTORS && !found.has(pid);
    pid = table.byOuterPid(pid)?.parentOuterPid ?? readStat(pid)?.ppid ?? 0
  )
    found.add(pid);
  return found;
}

// Returns the leader of a process's session or group, or null if the leader must not get a stand-in. The line in
// /proc/PID/status has the ID in each PID namespace, and 0 where the leader is outside the namespace.
function describeLeader(
  status: string,
  line: 'NSsid' | 'NSpgid',
  staysBehind: (leaderOuterPid: number) => boolean,
): Leader | null {
  const ids = new RegExp(`^${line}:\t(.*)$`, 'm').exec(status)?.[1]?.split('\t') ?? [];
  const [leaderOuterPid, pid] = [Number(ids[0] ?? 0), Number(ids.at(-1) ?? 0)];
  if (pid <= 1) return null;
  if (staysBehind(leaderOuterPid)) return { pid, hasExited: false };
  return (readStat(leaderOuterPid)?.state ?? 'Z') === 'Z' ? { pid, hasExited: true } : null;
}
