// Preflight check for a tracer that is attached only to a secondary thread, as with `strace -p TID`. The kernel
// does not list a tracer's tracees, so the check reads the status of each thread. That is too slow for a frozen
// tree and for the scheduler, for which tree-facts.ts and shared-resources.ts read one thread of each process.
import { refusal, type Refusal } from '../../../proto/errors';
import { TimeSlice } from '../../platform/daemon/time-slice';
import { listTasks, readTracer } from '../../platform/linux/proc/proc';
import type { ProcessTable } from '../../platform/linux/process-table';
import type { TreeFacts } from './tree-facts';

const MAX_THREADS = 8192; // users choose the number of threads

/** Returns a refusal if a thread of the tree is traced, or if the tree traces a thread of an outside process. */
export async function tracedThreadReason(
  { processes, user }: Pick<TreeFacts, 'processes' | 'user'>,
  table: Pick<ProcessTable, 'all' | 'byOuterPid'>,
): Promise<Refusal | undefined> {
  const treePids = new Set(processes.map(({ outerPid }) => outerPid));
  // Small processes come first, so that one huge process cannot hide the others.
  const candidates = table
    .all()
    .filter(({ stat }) => stat.threads > 1)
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
      if (treePids.has(outerPid)) {
        const owner = table.byOuterPid(tracer);
        // CRIU and krg's probes trace a thread only for a moment, and may be too new for the table.
        if (owner === undefined || owner.kind === 'krg') continue;
        return refusal('being-traced', { pid, tracer: owner.pid, comm: owner.stat.comm });
      }
      treeThreads ??= new Set([...treePids].flatMap(listTasks));
      if (treeThreads.has(tracer)) return refusal('traces-other-process', { other: pid, comm: stat.comm });
    }
  }
  return undefined;
}
