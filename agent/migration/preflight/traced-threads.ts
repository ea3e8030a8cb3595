// Preflight check for a tree that traces only a secondary thread of an outside process, as `strace -p TID` does.
// The kernel does not list a tracer's tracees, so the check reads the status of each outside thread. That is too
// slow for a frozen tree and for the scheduler, for which shared-resources.ts reads one thread of each process.
import { refusal, type Refusal } from '../../../proto/errors';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { listTasks, readTracer } from '../../platform/linux/proc/proc';
import type { NodeProcess } from '../../platform/linux/process-table';
import type { TreeFacts } from './tree-facts';

const MAX_THREADS = 8192; // users choose the number of threads

/** Returns a refusal if the tree traces a thread of a multithreaded process outside the tree. */
export async function tracedThreadReason(
  { processes, user }: Pick<TreeFacts, 'processes' | 'user'>,
  nodeProcesses: readonly NodeProcess[],
): Promise<Refusal | undefined> {
  const treePids = new Set(processes.map(({ outerPid }) => outerPid));
  // Small processes come first, so that one huge process cannot hide the others.
  const candidates = nodeProcesses
    .filter(({ stat, outerPid }) => stat.threads > 1 && !treePids.has(outerPid))
    .filter(({ uid }) => user === 'root' || uid === user.uid)
    .sort((first, second) => first.stat.threads - second.stat.threads);
  const timeSlice = new TimeSlice();
  let treeThreads: ReadonlySet<number> | undefined;
  let remaining = MAX_THREADS;
  for (const { pid, outerPid, stat } of candidates) {
    if (stat.threads > remaining) break;
    for (const tid of listTasks(outerPid).slice(0, remaining)) {
      remaining--;
      await timeSlice.yieldIfExpired();
      const tracer = readTracer(tid);
      if (tracer === 0) continue;
      treeThreads ??= new Set([...treePids].flatMap(listTasks));
      if (treeThreads.has(tracer)) return refusal('traces-other-process', { other: pid, comm: stat.comm });
    }
  }
  return undefined;
}
