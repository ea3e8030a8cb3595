// Measures the queued jobs that run on this node, for the queue on their home node.
import { readStatText } from '../../platform/linux/proc/exec-locked-entries';
import type { JobUsageReply } from '../../../proto';
import { readStatusText, TICK_MS } from '../../platform/linux/proc/proc';
import type { ProcessTable } from '../../platform/linux/process-table';
import { TimeSlice } from '../../platform/daemon/time-slice';

/** The limit on the jobs of one request. */
export const MAX_MEASURED_JOBS = 1024;

/**
 * Returns the memory and CPU time of the trees below `pids`, as of the scheduler's last sample. Omits a PID that
 * does not run on this node.
 */
export async function measureJobs(table: ProcessTable, pids: readonly number[]): Promise<JobUsageReply> {
  const jobs: NonNullable<JobUsageReply['jobs']> = [];
  const timeSlice = new TimeSlice();
  const byPid = new Map(
    table
      .all()
      .filter(({ kind }) => kind === 'local' || kind === 'guest')
      .map((process) => [process.pid, process]),
  );
  for (const pid of new Set(pids.slice(0, MAX_MEASURED_JOBS))) {
    await timeSlice.yieldIfExpired();
    const root = byPid.get(pid);
    if (root === undefined) continue;
    const tree = table.treeOf(root);
    const rssBytes = tree.reduce((sum, { stat }) => sum + stat.rssBytes, 0);
    const ticks = tree.reduce((sum, { stat }) => sum + stat.cpuTicks, readReapedTicks(root.outerPid));
    jobs.push({
      pid,
      rssBytes,
      peakBytes: Math.max(rssBytes, readPeakBytes(root.outerPid)),
      cpuMs: ticks * TICK_MS,
    });
  }
  return { jobs };
}

// Covers a peak between two measurements.
function readPeakBytes(outerPid: number): number {
  return 1024 * Number(/^VmHWM:\s*(\d+)/m.exec(readStatusText(outerPid) ?? '')?.[1] ?? 0);
}

// Returns the CPU time of the children that have exited: fields 16 and 17 in proc(5).
function readReapedTicks(outerPid: number): number {
  const text = readStatText(outerPid) ?? '';
  const [user = 0, system = 0] = text
    .slice(text.lastIndexOf(')') + 2)
    .split(' ')
    .slice(13, 15)
    .map(Number);
  return user + system;
}
