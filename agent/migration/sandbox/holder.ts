// Identifies the holder of a sandbox: the process of root's that keeps the sandbox's namespaces alive. A user can
// end their sandbox and give the holder's PID to a process in namespaces of their own choice, so root never uses
// the bare PID. native/sandbox/common/sandbox.h is the counterpart for the helpers.
import type { SandboxRecord } from '../../platform/daemon/record-store';
import { readGuestStatText } from '../../platform/linux/proc/exec-locked-entries';
import { parseStat, PF_EXITING, readStatus, type ProcStat } from '../../platform/linux/proc/proc';
import {
  anyUserRef,
  hasPid,
  NO_PROCESS,
  refSuffix,
  type ProcessRef,
} from '../../platform/linux/proc/process-ref';
import type { ProcessTable } from '../../platform/linux/process-table';

type Holder = Pick<SandboxRecord, 'holderPid' | 'holderStartTicks'>;

/**
 * Returns the reference that names the sandbox for a helper, which verifies the holder.
 *
 * @param pid the holder's PID in the helper's namespace; the default suits a helper in the guest namespace
 */
export function holderRef(
  { holderPid, holderStartTicks = NO_PROCESS.startTicks }: Holder,
  pid = holderPid,
): ProcessRef {
  return { outerPid: pid, startTicks: holderStartTicks, uid: 0 };
}

/** Formats the result of `holderRef` as "PID@START_TICKS/0". */
export function holderArgument(holder: Holder): string {
  return `${holder.holderPid}${refSuffix(holderRef(holder))}`;
}

/**
 * Reads a process of the guest namespace by its PID in that namespace. Returns undefined if the process has
 * started to exit, which the kernel shows before it closes the process's descriptors.
 *
 * @param initPid see `GuestNamespace.initPid`
 */
export function readLiveHelper(initPid: number, pid: number): ProcStat | undefined {
  const text = readGuestStatText(initPid, pid);
  const stat = text === undefined ? undefined : parseStat(text);
  return stat !== undefined && (stat.flags & PF_EXITING) === 0 ? stat : undefined;
}

/**
 * Returns whether the holder and its parent, the endpoint that serves the sandbox, are alive. The result is
 * false before any guest can notice that the sandbox has ended.
 */
export function isSandboxAlive(initPid: number, { holderPid, holderStartTicks }: Holder): boolean {
  const holder = readLiveHelper(initPid, holderPid);
  if (holder === undefined || holder.startTicks !== (holderStartTicks ?? holder.startTicks)) return false;
  return holder.ppid !== 1 && readLiveHelper(initPid, holder.ppid) !== undefined;
}

/** Returns the holder's PID in the agent's namespace, or undefined if the holder has exited or is not listed. */
export function findHolder(
  table: Pick<ProcessTable, 'all'>,
  { holderPid, holderStartTicks }: Holder,
): number | undefined {
  // Accept any kind but a local process. A holder outlives an upgrade that keeps the helper protocol, and then runs
  // a program that is not one of this installation's helpers.
  return table
    .all()
    .find(
      (process) =>
        process.pid === holderPid &&
        process.kind !== 'local' &&
        process.stat.startTicks === holderStartTicks &&
        readStatus(process.outerPid)?.uid === 0 &&
        hasPid(anyUserRef(process)),
    )?.outerPid;
}

/** Like `findHolder`, for a sandbox that may be newer than the process table. */
export function findNewHolder(
  table: Pick<ProcessTable, 'all' | 'refreshChanged'>,
  holder: Holder,
): number | undefined {
  const listed = findHolder(table, holder);
  if (listed !== undefined) return listed;
  table.refreshChanged();
  return findHolder(table, holder);
}
