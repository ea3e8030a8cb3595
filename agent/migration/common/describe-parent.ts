// Describes the parent of a tree's root, for the process that stands in for the parent on the target node. See
// docs/design/pids-and-proc.md.
import { ownerUid, type Owner, type TreeDescription } from '../../../proto';
import { readStat, readStatus, readStatusText } from '../../platform/linux/proc/proc';
import { STAND_IN_COMM, type NodeProcess } from '../../platform/linux/process-table';

/**
 * Returns the fields of a description that keep getppid(2) constant. A guest's session, whose ID is the PID of the
 * shim, stays the same on later nodes too.
 *
 * @param isGuest whether the root has migrated before
 */
export function describeParent(
  { outerPid, parentOuterPid }: NodeProcess,
  owner: Owner,
  isGuest: boolean,
): Pick<TreeDescription, 'shimPid' | 'hasStandIn' | 'maySignalParent'> {
  const [, real, saved] = /^Uid:\t(\d+)\t\d+\t(\d+)/m.exec(readStatusText(parentOuterPid) ?? '') ?? [];
  const maySignalParent = [real, saved].includes(String(ownerUid(owner)));
  if (!isGuest) return { shimPid: 0, hasStandIn: true, maySignalParent };
  const parentComm = readStat(parentOuterPid)?.comm;
  // Without a stand-in, the shim itself is the parent.
  const shimOuterPid = parentComm === 'krg-shim' ? parentOuterPid : (readStat(outerPid)?.session ?? 0);
  const shimPid = shimOuterPid === outerPid ? 0 : (readStatus(shimOuterPid)?.nsPids.at(-1) ?? 0);
  return { shimPid, hasStandIn: parentComm === STAND_IN_COMM, maySignalParent };
}
