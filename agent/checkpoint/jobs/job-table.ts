// The jobs of this home node, for jobs.ts. The record's ID identifies a job. A PID does not, because a job that
// has ended or awaits its restart no longer holds its PID, and any user's new job can get that PID.
import { readBootId } from '../../platform/linux/proc/machine';
import { readStat } from '../../platform/linux/proc/proc';
import { readRestoreMark } from './auto-restart';
import type { JobRecord } from './job-store';

/** A job's `record` may be replaced while the job is in the table, but must keep its ID and PID. */
export class JobTable<Job extends { readonly record: JobRecord }> {
  private readonly byId = new Map<string, Job>();
  /** Avoids a scan of all jobs for each process, because users choose the number of both. */
  private readonly byPid = new Map<number, readonly Job[]>();
  private readonly bootId = readBootId();

  constructor(private readonly runDirectory: string) {}

  get(id: string): Job | undefined {
    return this.byId.get(id);
  }

  values(): IterableIterator<Job> {
    return this.byId.values();
  }

  /** Adds a job whose ID is not in the table. */
  add(job: Job): void {
    const { id, pid } = job.record;
    this.byId.set(id, job);
    this.byPid.set(pid, [...this.allWithPid(pid), job]);
  }

  delete({ id, pid }: JobRecord): void {
    this.byId.delete(id);
    const others = this.allWithPid(pid).filter(({ record }) => record.id !== id);
    if (others.length === 0) this.byPid.delete(pid);
    else this.byPid.set(pid, others);
  }

  /** Returns every job that has or had the PID. The jobs can belong to different users. */
  allWithPid(pid: number): readonly Job[] {
    return this.byPid.get(pid) ?? [];
  }

  /**
   * Returns the job whose root process, or the root's deputy, has the given PID and start time. A restored root
   * counts as soon as krg-restart has written the restore mark (see `readRestoreMark`).
   *
   * @param startTicks the start time of the process, which may have exited; by default, of the PID's current holder
   */
  findByRoot(pid: number, startTicks?: number): Job | undefined {
    const jobs = this.allWithPid(pid);
    const ticks = jobs.length === 0 ? undefined : (startTicks ?? readStat(pid)?.startTicks);
    if (ticks === undefined) return undefined;
    return jobs.find(
      ({ record }) =>
        (record.bootId === this.bootId && record.startTicks === ticks) ||
        readRestoreMark(this.runDirectory, record) === ticks,
    );
  }
}
