// Compares the processes that krg has checked with those that CRIU will dump. The checks cover
// `ProcessTable.treeOf`, which omits a child that runs one of krg's helpers, with all its descendants. CRIU
// dumps every descendant in the freezer cgroup, including a setuid program that hides there.
//
// The user can kill frozen processes during the comparison, which moves their children to another parent. A
// walk down the tree would miss such a child. This module therefore starts from the freezer's members, which
// can only become fewer, and walks up. A process that is not a descendant can never become a descendant.
import type { Refusal } from '../../../proto';
import { refusal } from '../../../proto/errors';
import { Cgroups } from '../../platform/linux/cgroups';
import { unlessStalled } from '../../platform/linux/proc/exec-locked-entries';
import { readStat, type ProcStat } from '../../platform/linux/proc/proc';
import { findLiveThread } from '../../platform/linux/proc/threads';

type Lineage = Pick<ProcStat, 'ppid' | 'startTicks'>;

/**
 * Returns a refusal if the frozen tree `pid` has a descendant that is not among the `checked` processes.
 * Ignores exiting processes, which have nothing left to dump.
 */
export function uncheckedChildReason(
  pid: number,
  freezeCgroup: string,
  checked: readonly { readonly outerPid: number }[],
): Refusal | undefined {
  const checkedPids = new Set(checked.map(({ outerPid }) => outerPid));
  const others = Cgroups.pidsInSubtree(freezeCgroup).filter((member) => !checkedPids.has(member));
  const found = unlessStalled(() => ({
    hidden: findDescendant(others.filter(hasLiveThread), checkedPids, readStat),
  }));
  // The agent may have no stat of a stalled process, which would then pass for an exited one.
  if (found === undefined) return refusal('unchecked-child', { pid, comm: '?' });
  const { hidden } = found;
  return hidden === undefined
    ? undefined
    : refusal('unchecked-child', { pid, comm: readStat(hidden)?.comm ?? '?' });
}

/**
 * Returns the first of `candidates` that descends from one of `ancestors`. A candidate also counts if one of
 * its ancestors disappears during the walk, because the candidate's new parent is then unknown.
 */
export function findDescendant(
  candidates: readonly number[],
  ancestors: ReadonlySet<number>,
  read: (pid: number) => Lineage | undefined,
): number | undefined {
  const unrelated = new Set([0, 1]);
  return candidates.find((candidate) => {
    let child = read(candidate);
    if (child === undefined) return false;
    const path = [candidate];
    while (!unrelated.has(child.ppid)) {
      const parent = read(child.ppid);
      // A parent that is younger than its child is a later holder of the PID.
      if (ancestors.has(child.ppid) || parent === undefined || parent.startTicks > child.startTicks)
        return true;
      path.push(child.ppid);
      child = parent;
    }
    for (const pid of path) unrelated.add(pid);
    return false;
  });
}

// The main thread alone does not decide, because other threads can outlive the main thread.
function hasLiveThread(outerPid: number): boolean {
  return findLiveThread(outerPid) !== undefined;
}
