// Distinguishes a killed job from a job that has exited, on the node where the job is a guest. A killed job is lost: the
// job keeps its checkpoints and restarts. See docs/design/fault-tolerance.md.
import { constants } from 'node:os';
import { readOomKills } from '../../platform/linux/proc/machine';
import { readStatus } from '../../platform/linux/proc/proc';
import { findLiveThread } from '../../platform/linux/proc/threads';
import type { GuestRecord } from '../../platform/daemon/record-store';

const { SIGKILL } = constants.signals;
/** The wait status of a shell whose command has died of SIGKILL. */
const CHILD_KILLED_STATUS = (128 + SIGKILL) << 8;

/**
 * Returns how a job was killed, or undefined if the job has exited normally.
 *
 * Only the node's count of OOM kills is available in every cgroup configuration. That count does not name the
 * killed process, so the result can be a false alarm, which costs one restart.
 *
 * @param status the wait status of the job's root process
 * @param isAtHome true if the job's user is likely to signal the guest instead of the deputy
 */
export function describeKill(
  status: number,
  { oomKillsBefore = Infinity }: Pick<GuestRecord, 'oomKillsBefore'>,
  isAtHome: boolean,
  oomKills = readOomKills(),
): string | undefined {
  if (status !== SIGKILL && status !== CHILD_KILLED_STATUS) return undefined;
  if (oomKills > oomKillsBefore) return 'SIGKILL, probably from the out-of-memory killer';
  return status === SIGKILL && !isAtHome ? 'SIGKILL that did not come through the home node' : undefined;
}

/**
 * Returns a check of whether the process with the cluster-wide PID `pid` still has a running thread. The agent
 * runs the check for every closed stream, and a job can have thousands of processes, so the check searches
 * `listMembers()` only until the process is found.
 */
export function watchRunning(listMembers: () => readonly number[], pid: number): () => boolean {
  const isProcess = (member: number): boolean => readStatus(member)?.nsPids[1] === pid;
  let outerPid: number | undefined;
  return () => {
    outerPid ??= listMembers().find(isProcess);
    if (outerPid === undefined) return false;
    return isProcess(outerPid) && findLiveThread(outerPid) !== undefined;
  };
}
