// Compares the processes that krg has checked with those that CRIU will dump. The checks cover
// `ProcessTable.treeOf`, which omits a child that runs one of krg's helpers, with all its descendants. CRIU
// follows the kernel's list of children instead, and would dump a setuid program that hides there.
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { listChildren, listTasks, PF_EXITING, readStat } from '../../platform/linux/proc/proc';

/**
 * Returns a refusal if the frozen tree `pid` has a descendant that is not among the `checked` processes.
 * Ignores zombies and exiting processes, which have nothing left to dump.
 */
export function uncheckedChildReason(
  pid: number,
  checked: readonly { readonly outerPid: number }[],
): Refusal | undefined {
  const checkedPids = new Set(checked.map(({ outerPid }) => outerPid));
  const descendants = new Set(checkedPids);
  for (const outerPid of descendants) {
    if (!checkedPids.has(outerPid) && hasLiveThread(outerPid))
      return refusal('unchecked-child', { pid, comm: readStat(outerPid)?.comm ?? '?' });
    for (const child of listChildren(outerPid)) descendants.add(child);
  }
  return undefined;
}

// The main thread alone does not decide, because other threads can outlive the main thread.
function hasLiveThread(outerPid: number): boolean {
  return listTasks(outerPid).some((tid) => ((readStat(tid)?.flags ?? PF_EXITING) & PF_EXITING) === 0);
}
