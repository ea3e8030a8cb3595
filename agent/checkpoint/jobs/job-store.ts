// What is kept of jobs on disk, so that they can be begun again after a start of the machine: a directory each,
// named by boot and start time, because PIDs are given out again. Its saves are below it, as `checkpoint` has them.
import { readdirSync, readFileSync } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { findLastIndependent } from '../incremental';
import { listAllCheckpoints, bytesOnDisk, deleteCheckpoint, type StoredCheckpoint } from '../store';
import { makeRootOwnedDirectory } from '../root-owned-directory';
import { replaceFile } from '../../platform/daemon/replace-file';
import { attempt } from '../../platform/linux/proc/proc';
import type { AppendedFile } from './appended-files';

const RECORD_FILE = 'job.json';
const RETAINED_CHECKPOINTS = 2; // the last may turn out not to start
const THREAD_IMAGE_PATTERN = /^core-(\d+)\.img$/;

/** A job, as the next agent has to know it. */
export interface JobRecord {
  /** Boot id and start time of its first process when it was found. */
  readonly id: string;
  readonly pid: number;
  readonly comm: string;
  readonly uid: number;
  /** Unix time of that start. */
  readonly startedMs?: number;
  /** Boot id and start time of the process that it is now. */
  readonly bootId: string;
  readonly startTicks: number;
  /** Of one that is to be begun again: Unix time of the first start of its home after its death. */
  readonly diedByMs?: number | undefined;
  /** For how long a save holds it up. */
  readonly costMs: number;
  /** Files that it appended to, by the version of the save. */
  readonly appended: Readonly<Record<number, readonly AppendedFile[]>>;
}

export class JobStore {
  constructor(private readonly baseDirectory: string) {}

  /** Where `checkpoint` puts the saves of a job. */
  directoryOf({ id }: Pick<JobRecord, 'id'>): string {
    return join(this.baseDirectory, id);
  }

  /** All jobs that were ever saved and have not ended. What cannot be read is none. */
  readAll(): JobRecord[] {
    return (attempt(() => readdirSync(this.baseDirectory)) ?? []).flatMap((id) => {
      const record = attempt(
        () => JSON.parse(readFileSync(join(this.baseDirectory, id, RECORD_FILE), 'utf8')) as JobRecord,
      );
      return record?.id === id ? [record] : [];
    });
  }

  /** The PIDs, those of threads too, that jobs of earlier boots need to be begun again. */
  neededPids(bootId: string): number[] {
    const deadJobs = this.readAll().filter((record) => record.bootId !== bootId);
    return deadJobs.flatMap(({ id, pid }) => {
      const checkpointsDirectory = join(this.baseDirectory, id, String(pid));
      const names = (attempt(() => readdirSync(checkpointsDirectory)) ?? []).flatMap(
        (checkpoint) => attempt(() => readdirSync(join(checkpointsDirectory, checkpoint))) ?? [],
      );
      return [...new Set([pid, ...names.map((name) => Number(THREAD_IMAGE_PATTERN.exec(name)?.[1] ?? pid))])];
    });
  }

  /** Resolves when it would survive a loss of power. Rejects when the disk refuses. */
  async write(record: JobRecord): Promise<void> {
    const directory = await makeRootOwnedDirectory(this.directoryOf(record));
    if (!directory.ok) throw new Error(directory.error.message);
    replaceFile(join(directory.value, RECORD_FILE), JSON.stringify(record), { sync: true });
    for (const path of [directory.value, this.baseDirectory]) {
      const opened = await open(path, 'r');
      await opened.sync().finally(() => opened.close());
    }
  }

  /** The whole saves of a job, the last one last. */
  listCheckpoints(record: Pick<JobRecord, 'id'>): Promise<StoredCheckpoint[]> {
    return listAllCheckpoints(this.directoryOf(record));
  }

  /** Removes those that are not needed any more. Resolves with what the others take on disk. */
  async pruneCheckpoints(record: Pick<JobRecord, 'id'>, retainCount = RETAINED_CHECKPOINTS): Promise<number> {
    const checkpoints = await this.listCheckpoints(record);
    const needed = new Set([...checkpoints.slice(-retainCount), await findLastIndependent(checkpoints)]);
    for (const checkpoint of checkpoints)
      if (!needed.has(checkpoint)) await deleteCheckpoint(checkpoint.directory);
    return bytesOnDisk(checkpoints.filter((checkpoint) => needed.has(checkpoint)));
  }

  /** What all jobs of a user take, those with more rights than his too. */
  async bytesUsedBy(uid: number): Promise<number> {
    const records = this.readAll().filter((job) => job.uid === uid);
    return bytesOnDisk((await Promise.all(records.map((record) => this.listCheckpoints(record)))).flat());
  }

  /** It has ended, and is never begun again. */
  async remove(record: Pick<JobRecord, 'id'>): Promise<void> {
    const directory = this.directoryOf(record);
    await rm(join(directory, RECORD_FILE), { force: true }); // first: without it there is no job
    await rm(directory, { recursive: true, force: true });
  }
}
