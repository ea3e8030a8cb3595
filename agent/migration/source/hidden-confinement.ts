// Keeps a tree from being dumped if /proc does not show its confinement, and a restore would drop it: a Landlock
// domain, or a BPF program or device rule of a cgroup.
//
// An unprivileged process needs no_new_privs to enter a domain, and krgrun's seccomp filter blocks Landlock.
// Only a process with no_new_privs and without a filter therefore needs a probe. The preflight refuses all
// other filters, except the shim's filter for kill(2), which does not block Landlock and so does not count.
import { refusal, RefusalError } from '../../../proto/errors';
import type { AgentContext } from '../../context';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { listTasks, readStatusText } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import { probeCgroup, probeConfinement } from '../../platform/native/confinement-probe';
import { hasEnded } from '../preflight/tree-facts';
import { countNotifyFilters } from '../trees/nested-trees';
import { recordRunningWait } from './thread-waits';

type Dependencies = Pick<AgentContext, 'cgroups' | 'guests' | 'nativeDirectory' | 'sleepTimes' | 'table'>;

/**
 * Probes the cgroups of a tree that has not left them for a freeze cgroup yet.
 *
 * @throws {RefusalError} if a cgroup restricts a process, or cannot be probed
 */
export async function checkCgroups(agent: Dependencies, root: NodeProcess): Promise<void> {
  for (const process of agent.table.treeOf(root)) {
    const { pid, outerPid } = process;
    const found = await probeCgroup(agent, outerPid);
    if ('error' in found && !hasEnded(process))
      throw new RefusalError(refusal('cgroup-unknown', { pid, error: found.error }));
    if ('confinement' in found && found.confinement !== undefined)
      throw new RefusalError(refusal('process-confined', { pid, confinement: found.confinement }));
  }
}

/**
 * Probes the running tree for Landlock, just before the freeze. Returns a function to call after the freeze, which fails if
 * a process has come to need a probe in the meantime.
 *
 * @throws {RefusalError} if a process is in a Landlock domain, or cannot be probed
 */
export async function checkForLandlock(agent: Dependencies, root: NodeProcess): Promise<() => void> {
  const probed = new Set<string>();
  const timeSlice = new TimeSlice();
  const notifyFilters = root.kind === 'guest' ? countNotifyFilters(agent, root.outerPid) : 0;
  for (const process of agent.table.treeOf(root)) {
    const tids: number[] = [];
    for (const tid of listTasks(process.outerPid)) {
      await timeSlice.yieldIfExpired();
      if (needsProbe(tid, notifyFilters)) tids.push(tid);
    }
    if (tids.length === 0) continue;
    await probeThreads(agent, process, tids);
    probed.add(keyOf(process));
  }
  return () => {
    const missed = agent.table
      .treeOf(root)
      .find(
        (process) =>
          !probed.has(keyOf(process)) && needsProbe(process.outerPid, notifyFilters) && !hasEnded(process),
      );
    if (missed !== undefined)
      throw new RefusalError(
        refusal('landlock-unknown', { pid: missed.pid, error: 'the process started during the check' }),
      );
  };
}

async function probeThreads(agent: Dependencies, process: NodeProcess, tids: number[]): Promise<void> {
  const { pid, outerPid, stat } = process;
  for (const tid of tids) recordRunningWait(agent.sleepTimes, outerPid, tid);
  const identity = { outerPid, startTicks: stat.startTicks };
  const found = await probeConfinement(agent.nativeDirectory, identity, 'landlock', tids);
  if (hasEnded(process)) return;
  if ('error' in found) throw new RefusalError(refusal('landlock-unknown', { pid, error: found.error }));
  if (found.confinement !== undefined)
    throw new RefusalError(refusal('process-confined', { pid, confinement: found.confinement }));
}

function needsProbe(tid: number, notifyFilters: number): boolean {
  const pattern = /^NoNewPrivs:\t1\nSeccomp:\t[02]\nSeccomp_filters:\t(\d+)$/m;
  return Number(pattern.exec(readStatusText(tid) ?? '')?.[1]) <= notifyFilters;
}

function keyOf({ outerPid, stat }: NodeProcess): string {
  return `${outerPid} ${stat.startTicks}`;
}
