// Samples the threads of a tree that has just resumed on this node. The regular samples would notice the start of
// each resumed wait up to a second late, and every further migration would prolong the wait by that much.
import type { AgentContext } from '../../context';
import type { GuestRecord } from '../../platform/daemon/record-store';
import { listTasks } from '../../platform/linux/proc/proc';
import { readThreadTimes } from '../../platform/linux/proc/threads';
import { unlessOutOfDescriptors } from '../../platform/linux/proc/read-text';

// A thread needs longer to reach its wait on a busy node. Each sample costs one read of /proc per thread.
const SAMPLE_DELAYS_MS = [10, 40, 160, 480];

/** Schedules the samples. A tree that has gone by then has no threads to sample. */
export function sampleResumedWaits(
  { guests, sleepTimes }: Pick<AgentContext, 'guests' | 'sleepTimes'>,
  record: GuestRecord,
): void {
  const sample = (): void => {
    for (const outerPid of guests.outerPidsOf(record))
      for (const tid of listTasks(outerPid)) {
        const times = readThreadTimes(outerPid, tid);
        if (times !== undefined) sleepTimes.observe(times, performance.now());
      }
  };
  for (const delayMs of SAMPLE_DELAYS_MS) setTimeout(() => unlessOutOfDescriptors(sample), delayMs).unref();
}
