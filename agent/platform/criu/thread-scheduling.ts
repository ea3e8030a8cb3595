// Handles the scheduling attributes that an unprivileged CRIU cannot restore: a negative nice value, a
// real-time policy, and a negative OOM score. Root applies these attributes after the restore. The source
// node therefore reads them from the kernel and not from the images, which a user's CRIU may have written.
import type { ThreadScheduling__Output } from '../../../proto';
import { attempt, listTasks, RESET_ON_FORK } from '../linux/proc/proc';
import { readProcFile } from '../linux/proc/read-text';
import { readSignals } from '../linux/proc/threads';
import { readScheduling } from '../linux/proc/process-snapshot';
import { isUnchanged, type ListedProcess } from '../linux/proc/process-ref';

const STAT = { first: 3, nice: 19, priority: 40, policy: 41 } as const; // field numbers of proc_pid_stat(5)
const REAL_TIME = new Set([1, 2]); // SCHED_FIFO, SCHED_RR

type Attributes = Omit<ThreadScheduling__Output, 'tid'>;

/**
 * Returns the attributes of those threads of a frozen, dumped tree that need root to restore them.
 *
 * @param isGuest whether the images have the thread IDs of the guest PID namespace
 */
export function readPrivilegedScheduling(
  {
    processes,
    user,
  }: { readonly processes: readonly ListedProcess[]; readonly user: { readonly uid: number } | 'root' },
  isGuest: boolean,
): ThreadScheduling__Output[] {
  if (user === 'root') return []; // root's CRIU restores the attributes itself
  return processes.flatMap(({ outerPid, stat: { startTicks } }) => {
    const oomScore = Number(attempt(() => readProcFile(`/proc/${outerPid}/oom_score_adj`)) ?? 0);
    return listTasks(outerPid).flatMap((outerTid) => {
      const thread = readScheduling(outerPid, outerTid);
      const attributes = thread && privilegedSchedulingIn(thread.stat, oomScore);
      if (attributes === undefined || !isUnchanged({ outerPid, startTicks, uid: user.uid })) return [];
      const tid = isGuest ? (readSignals(outerPid, outerTid)?.innerTid ?? 0) : outerTid;
      return [
        {
          ...attributes,
          tid,
          policy: attributes.policy | (thread?.resetsOnFork === true ? RESET_ON_FORK : 0),
        },
      ];
    });
  });
}

/** Returns the attributes in the text of a thread's stat file, or undefined if they need no privilege. */
export function privilegedSchedulingIn(stat: string, oomScore: number): Attributes | undefined {
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const [nice = 0, priority = 0, policy = 0] = [STAT.nice, STAT.priority, STAT.policy].map((field) =>
    Number(fields[field - STAT.first]),
  );
  return nice < 0 || REAL_TIME.has(policy) || oomScore < 0 ? { nice, policy, priority, oomScore } : undefined;
}
