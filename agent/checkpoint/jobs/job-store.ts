// Stores jobs (periodically checkpointed process trees) on disk, so that they can be restarted after a
// reboot. Each job has a directory named after the boot ID, the job's start time and its PID, because PIDs
// alone are reused. The directory holds job.json and the job's checkpoints, in the layout of ../store.ts.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { findLastIndependent } from '../incremental';
import {
  listAllCheckpoints,
  bytesOnDisk,
  deleteCheckpoint,
  MANIFEST_FILE,
  type Manifest,
  type StoredCheckpoint,
} from '../store';
import { makeRootOwnedDirectory } from '../root-owned-directory';
import { KeyedMutex } from '../../platform/daemon/keyed-mutex';
import {
  flushDirectory,
  replaceFile,
  replaceFileDurably,
  syncDirectory,
} from '../../platform/daemon/replace-file';
import { attempt } from '../../platform/linux/proc/proc';
import type { RemoteTrees } from '../../migration/trees/remote-trees';
import type { AppendedFile } from './appended-files';
import { removeTree } from '../../platform/daemon/private-directory';

const RECORD_FILE = 'job.json';
const LOSS_FILE = 'lost.json';
const APPENDED_FILE_PATTERN = /^appended-(\d+)\.json$/;
const VERSION_PATTERN = /^\.?v(\d+)/; // includes a checkpoint that is being written
const RETAINED_CHECKPOINTS = 2; // the newest may fail to restore
const THREAD_IMAGE_PATTERN = /^core-(\d{1,7})\.img$/;

/** The state of a job that must survive a restart of the agent or the node. */
export interface JobRecord {
  /**
   * The directory name, made of the boot ID, start time and PID of the root process when the job was
   * discovered.
   */
  readonly id: string;
  readonly pid: number;
  readonly comm: string;
  readonly uid: number;
  /**
   * Together with `startTicks`, identifies the current root process. Both change when the job is restarted.
   */
  readonly bootId: string;
  readonly startTicks: number;
  /** The Unix time at which the original root process started. A restart does not change the time. */
  readonly firstStartMs?: number;
  /** The number of completed restarts. A mark of a loss or of a restore applies to only one value. */
  readonly restarts?: number;
  /** Set while the job awaits a restart: the Unix time of the home node's first boot after the job died. */
  readonly diedByMs?: number | undefined;
  /** The cgroup that contained the job at its last checkpoint. Meaningless after a reboot. */
  readonly cgroup?: string | undefined;
  /** A moving average of the downtime that one checkpoint causes. */
  readonly costMs: number;
}

/** States that krg lost a job on `node`, and could not restart the job under its original parent. */
export interface LossRecord {
  readonly node: string;
  readonly reason: string;
  /** The Unix time of the loss. */
  readonly timeMs?: number;
  /** True if the user has started the job's command again, so that a restart would do the work twice. */
  readonly isRerun?: boolean;
  /** True if the job was killed, as by the OOM killer. A restart at home would probably end in the same way. */
  readonly wasKilled?: boolean;
}

type LossMark = LossRecord & { readonly restarts: number | undefined };

export class JobStore {
  /** Orders the writes and the removal of each job's record, by the job's ID. */
  private readonly recordChanges = new KeyedMutex<string>();

  constructor(private readonly baseDirectory: string) {}

  /** Returns the base directory for a job's checkpoints. */
  directoryOf({ id }: Pick<JobRecord, 'id'>): string {
    return join(this.baseDirectory, id);
  }

  /** Returns the stored jobs, some of which may not have a checkpoint yet. Unreadable records are skipped. */
  readAll(): JobRecord[] {
    return (attempt(() => readdirSync(this.baseDirectory)) ?? []).flatMap((id) => {
      const record = attempt(
        () => JSON.parse(readFileSync(join(this.baseDirectory, id, RECORD_FILE), 'utf8')) as JobRecord,
      );
      return record?.id === id ? [record] : [];
    });
  }

  /** Returns the PIDs and thread IDs that must stay free so that jobs from earlier boots can be restarted. */
  neededPids(bootId: string): number[] {
    const deadJobs = this.readAll().filter((record) => record.bootId !== bootId);
    return deadJobs.flatMap((record) => this.restorablePids(record));
  }

  private restorablePids(record: JobRecord): number[] {
    const pids = this.checkpointNames(record).flatMap((checkpoint) => {
      const directory = this.checkpointPath(record, checkpoint);
      const manifest = readManifest(directory);
      if (manifest === undefined) return [];
      const names = attempt(() => readdirSync(directory)) ?? [];
      return names.map((name) => Number(THREAD_IMAGE_PATTERN.exec(name)?.[1] ?? record.pid));
    });
    return [...new Set([record.pid, ...pids])];
  }

  /** Returns the version of a job's newest checkpoint, even if the checkpoint is still being written, or 0. */
  latestVersion(record: JobRecord): number {
    const versions = this.checkpointNames(record).map((name) => Number(VERSION_PATTERN.exec(name)?.[1] ?? 0));
    return Math.max(0, ...versions);
  }

  private checkpointPath(record: JobRecord, name: string): string {
    return join(this.directoryOf(record), String(record.pid), name);
  }

  private checkpointNames(record: JobRecord): string[] {
    return attempt(() => readdirSync(join(this.directoryOf(record), String(record.pid)))) ?? [];
  }

  /**
   * Durably marks a job as lost, so that no agent takes the death of the job's deputy for the job's own exit.
   * Does nothing if the job has never been stored. The mark expires when a record with more `restarts` is
   * written, so that a restart changes the job's state on disk in one step.
   *
   * @throws on a disk error
   */
  recordLoss(record: Pick<JobRecord, 'id' | 'restarts'>, loss: LossRecord): void {
    if (!existsSync(this.directoryOf(record))) return;
    const mark: LossMark = { ...loss, restarts: record.restarts };
    replaceFile(join(this.directoryOf(record), LOSS_FILE), JSON.stringify(mark), { sync: true });
    syncDirectory(this.directoryOf(record));
  }

  /** Returns the mark of `recordLoss`, or undefined if the job is not lost. */
  readLoss(record: Pick<JobRecord, 'id' | 'restarts'>): LossRecord | undefined {
    const file = join(this.directoryOf(record), LOSS_FILE);
    const mark = attempt(() => JSON.parse(readFileSync(file, 'utf8')) as LossMark);
    return (mark?.restarts ?? 0) < (record.restarts ?? 0) ? undefined : mark;
  }

  /** Writes a job's record durably. Rejects on a disk error. */
  write(record: JobRecord): Promise<void> {
    return this.recordChanges.runExclusive(record.id, async () => {
      const directory = await makeRootOwnedDirectory(this.directoryOf(record));
      if (!directory.ok) throw new Error(directory.error.message);
      await replaceFileDurably(join(directory.value, RECORD_FILE), JSON.stringify(record));
      await flushDirectory(this.baseDirectory);
    });
  }

  /**
   * Durably stores the files that a job has open for appending at its checkpoint `version`. The list is not part
   * of the record, because a user chooses its size and the agent keeps all records in memory. Call after `write`.
   *
   * @param files null while the list is unknown, because a remote job's list comes from the stored checkpoint
   */
  async writeAppended(
    record: JobRecord,
    version: number,
    files: readonly AppendedFile[] | null,
  ): Promise<void> {
    const directory = this.directoryOf(record);
    await replaceFileDurably(join(directory, `appended-${version}.json`), JSON.stringify(files));
    const stored = new Set(this.checkpointNames(record));
    for (const name of await readdir(directory)) {
      const other = Number(APPENDED_FILE_PATTERN.exec(name)?.[1] ?? version);
      if (other !== version && !stored.has(`v${other}`)) await rm(join(directory, name), { force: true });
    }
  }

  /** Returns the list that `writeAppended` has stored. Rejects if the list is unreadable. */
  async readAppended(record: Pick<JobRecord, 'id'>, version: number): Promise<AppendedFile[] | null> {
    const text = await readFile(join(this.directoryOf(record), `appended-${version}.json`), 'utf8');
    return JSON.parse(text) as AppendedFile[] | null;
  }

  /** Returns a job's complete checkpoints, oldest first. */
  listCheckpoints(record: Pick<JobRecord, 'id'>): Promise<StoredCheckpoint[]> {
    return listAllCheckpoints(this.directoryOf(record));
  }

  /**
   * Returns the directory of one of a job's complete checkpoints, or undefined if there is none. Unlike
   * `listCheckpoints`, includes a checkpoint whose manifest is unreadable, and rejects on a disk error.
   */
  async findAnyCheckpoint(record: JobRecord): Promise<string | undefined> {
    const parent = join(this.directoryOf(record), String(record.pid));
    const names = await readdir(parent).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error;
      return [];
    });
    const name = names.find((candidate) => /^v\d+$/.test(candidate));
    return name && join(parent, name);
  }

  /**
   * Returns the checkpoints that have a list of appended files, which a rollback at home needs. An
   * unreadable list counts too. A restart from that checkpoint then reports the error instead of using an
   * older checkpoint, and the error does not affect the job's other checkpoints.
   */
  async withAppendedList(
    record: Pick<JobRecord, 'id'>,
    checkpoints: readonly StoredCheckpoint[],
  ): Promise<StoredCheckpoint[]> {
    const listed = [];
    for (const checkpoint of checkpoints) {
      const hasList = await this.readAppended(record, checkpoint.manifest.version).then(
        (files) => files !== null,
        (error: NodeJS.ErrnoException) => error.code !== 'ENOENT',
      );
      if (hasList) listed.push(checkpoint);
    }
    return listed;
  }

  /**
   * Returns a job's deletable checkpoints: all except the newest checkpoint, the home record's checkpoint for a
   * failover, and the checkpoint for a restart after a reboot. The three checkpoints differ while a remote
   * checkpoint is being recorded, and after a crash during the recording.
   */
  async findSuperseded(
    record: Pick<JobRecord, 'id' | 'pid'>,
    checkpoints: readonly StoredCheckpoint[],
    remoteTrees: Pick<RemoteTrees, 'findByProcess'>,
  ): Promise<StoredCheckpoint[]> {
    const forReboot = (await this.withAppendedList(record, checkpoints)).at(-1);
    const forFailover = remoteTrees.findByProcess(record.pid)?.record.checkpoint;
    return checkpoints
      .slice(0, -1)
      .filter(({ directory }) => directory !== forReboot?.directory && directory !== forFailover?.directory);
  }

  /**
   * Deletes superseded checkpoints. Keeps the newest `RETAINED_CHECKPOINTS`, and the newest checkpoint without
   * memory in common with the last checkpoint.
   *
   * @returns the disk space that the remaining checkpoints use, in bytes
   */
  async pruneCheckpoints(
    record: Pick<JobRecord, 'id' | 'pid'>,
    remoteTrees: Pick<RemoteTrees, 'findByProcess'>,
  ): Promise<number> {
    const checkpoints = await this.listCheckpoints(record);
    const spares = [...checkpoints.slice(-RETAINED_CHECKPOINTS), await findLastIndependent(checkpoints)];
    const superseded = await this.findSuperseded(record, checkpoints, remoteTrees);
    const obsolete = superseded.filter((checkpoint) => !spares.includes(checkpoint));
    for (const { directory } of obsolete) await deleteCheckpoint(directory);
    return bytesOnDisk(checkpoints.filter((checkpoint) => !obsolete.includes(checkpoint)));
  }

  /**
   * Returns the disk space that a user's jobs use, including jobs that run with more privileges than the user
   * has.
   */
  async bytesUsedBy(uid: number): Promise<number> {
    const records = this.readAll().filter((job) => job.uid === uid);
    return bytesOnDisk((await Promise.all(records.map((record) => this.listCheckpoints(record)))).flat());
  }

  /** Deletes a job that has ended, together with its checkpoints. */
  async remove(record: Pick<JobRecord, 'id'>): Promise<void> {
    const directory = this.directoryOf(record);
    // The record goes first, so that a partial removal leaves no job.
    await this.recordChanges.runExclusive(record.id, () => rm(join(directory, RECORD_FILE), { force: true }));
    await removeTree(directory);
  }
}

function readManifest(directory: string): Manifest | undefined {
  return attempt(() => JSON.parse(readFileSync(join(directory, MANIFEST_FILE), 'utf8')) as Manifest);
}
