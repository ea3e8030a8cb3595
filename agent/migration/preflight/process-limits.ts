// Preflight checks for kinds of processes that CRIU or the deputy cannot handle, and that would otherwise fail
// only after the freeze: 32-bit programs, exited main threads and enormous address spaces.
import { refusal, type Refusal } from '../../../proto/errors';
import {
  listTasks,
  PF_EXITING,
  readStackStart,
  readStat,
  readStatusText,
} from '../../platform/linux/proc/proc';
import type { NodeProcess, ProcessTable } from '../../platform/linux/process-table';

const ADDRESS_LIMIT_32_BIT = 2 ** 32;
const TIB = 2 ** 40;
// The shadow memory of AddressSanitizer, the smallest among the sanitizers, takes 14 TiB.
const MAX_WRITABLE_TIB = 8;

/**
 * Refuses a 32-bit process, which cannot be made to execute the deputy. Applies only to a tree that has not
 * migrated yet.
 */
export function wordSizeReason(processes: readonly NodeProcess[]): Refusal | undefined {
  const found = processes.find(({ outerPid }) => {
    const address = readStackStart(outerPid);
    return address > 0 && address < ADDRESS_LIMIT_32_BIT;
  });
  return found && refusal('program-is-32-bit', { pid: found.pid, comm: found.stat.comm });
}

/** Refuses a process with more private writable address space than CRIU can map during a restore. */
export function addressSpaceReason(processes: readonly NodeProcess[]): Refusal | undefined {
  for (const { pid, outerPid } of processes) {
    const [, kib = '0'] = /^VmData:\s+(\d+)/m.exec(readStatusText(outerPid) ?? '') ?? [];
    const tib = Math.floor((Number(kib) * 1024) / TIB);
    if (tib >= MAX_WRITABLE_TIB) return refusal('address-space-too-large', { pid, tib });
  }
  return undefined;
}

/**
 * Refuses a tree in which a process has outlived its main thread. Such a process looks like a zombie, and so is
 * not among `processes` unless it is the root.
 */
export function mainThreadReason(
  processes: readonly NodeProcess[],
  table: Pick<ProcessTable, 'all'>,
): Refusal | undefined {
  const members = new Set(processes.map(({ outerPid }) => outerPid));
  const found = table
    .all()
    .find(
      ({ outerPid, parentOuterPid, stat }) =>
        stat.state === 'Z' &&
        (members.has(outerPid) || members.has(parentOuterPid)) &&
        listTasks(outerPid).some((tid) => tid !== outerPid && isLiveThread(tid)),
    );
  return found && refusal('main-thread-exited', { pid: found.pid, comm: found.stat.comm });
}

function isLiveThread(tid: number): boolean {
  return ((readStat(tid)?.flags ?? PF_EXITING) & PF_EXITING) === 0;
}
