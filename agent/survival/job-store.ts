// What is kept of jobs on disk, so that they can be begun again after a start of the machine: a directory each,
// named by boot and start time, because PIDs are given out again. Its saves are below it, as `checkpoint` has them.
import { readdirSync, readFileSync } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { lastApart } from '../checkpoint/earlier-save';
import { allCheckpoints, bytesOnDisk, discard, type Found } from '../checkpoint/store';
import { makeRootDirectory } from '../checkpoint/root-directory';
import { replaceFile } from '../daemon/replace-file';
import { attempt } from '../linux/proc/proc';
import type { AppendedFile } from './appended-files';

const RECORD = 'job.json';
const KEPT_SAVES = 2; // the last may turn out not to start
const THREAD_IMAGE = /^core-(\d+)\.img$/;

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
  constructor(private readonly base: string) {}

  /** Where `checkpoint` puts the saves of a job. */
  directoryOf({ id }: Pick<JobRecord, 'id'>): string {
    return join(this.base, id);
  }

  /** All jobs that were ever saved and have not ended. What cannot be read is none. */
  readAll(): JobRecord[] {
    return (attempt(() => readdirSync(this.base)) ?? []).flatMap((id) => {
      const record = attempt(
        () => JSON.parse(readFileSync(join(this.base, id, RECORD), 'utf8')) as JobRecord,
      );
      return record?.id === id ? [record] : [];
    });
  }

  /** The PIDs, those of threads too, that jobs of earlier boots need to be begun again. */
  neededPids(bootId: string): number[] {
    const lost = this.readAll().filter((record) => record.bootId !== bootId);
    return lost.flatMap(({ id, pid }) => {
      const saves = join(this.base, id, String(pid));
      const names = (attempt(() => readdirSync(saves)) ?? []).flatMap(
        (save) => attempt(() => readdirSync(join(saves, save))) ?? [],
      );
      return [...new Set([pid, ...names.map((name) => Number(THREAD_IMAGE.exec(name)?.[1] ?? pid))])];
    });
  }

  /** Resolves when it would survive a loss of power. Rejects when the disk refuses. */
  async write(record: JobRecord): Promise<void> {
    const directory = await makeRootDirectory(this.directoryOf(record));
    if (!directory.ok) throw new Error(directory.error.sentence);
    replaceFile(join(directory.value, RECORD), JSON.stringify(record), { sync: true });
    for (const path of [directory.value, this.base]) {
      const opened = await open(path, 'r');
      await opened.sync().finally(() => opened.close());
    }
  }

  /** The whole saves of a job, the last one last. */
  saves(record: Pick<JobRecord, 'id'>): Promise<Found[]> {
    return allCheckpoints(this.directoryOf(record));
  }

  /** Removes those that are not needed any more. Resolves with what the others take on disk. */
  async removeOld(record: Pick<JobRecord, 'id'>, kept = KEPT_SAVES): Promise<number> {
    const saves = await this.saves(record);
    const needed = new Set([...saves.slice(-kept), await lastApart(saves)]);
    for (const save of saves) if (!needed.has(save)) await discard(save.directory);
    return bytesOnDisk(saves.filter((save) => needed.has(save)));
  }

  /** What all jobs of a user take, those with more rights than his too. */
  async bytesOf(uid: number): Promise<number> {
    const records = this.readAll().filter((each) => each.uid === uid);
    return bytesOnDisk((await Promise.all(records.map((record) => this.saves(record)))).flat());
  }

  /** It has ended, and is never begun again. */
  async remove(record: Pick<JobRecord, 'id'>): Promise<void> {
    const directory = this.directoryOf(record);
    await rm(join(directory, RECORD), { force: true }); // first: without it there is no job
    await rm(directory, { recursive: true, force: true });
  }
}
