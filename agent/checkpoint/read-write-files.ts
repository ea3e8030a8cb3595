// Files that a job has open to read and write, such as databases: when its home has died they are newer than its memory.
// So its home copies them while it stands still for a save, with the rights of its user.
import { constants } from 'node:fs';
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { CheckpointRequest__Output } from '../../proto';
import { isValidUtf8 } from '../../proto/byte-text';
import { formatBytes } from '../../scheduler/state/format';
import { readWriteFiles } from '../platform/criu/images';
import type { FileUser } from '../platform/linux/proc/credentials';
import type { NodeProcess } from '../platform/linux/process-table';
import { isOnDisk, formatUserArg } from '../migration/home/open-file-backups';
import { SYSTEM_ACTOR } from '../platform/native/may-signal';
import type { FoundFile } from '../platform/native/user-files';
import type { AgentContext } from '../context';
import type { DiskCapacity } from './disk-capacity';
import { fileCopiesPath, unsharedBytes, READ_WRITE_DIRECTORY, type CheckpointPaths } from './store';
import {
  readTemporaryVariables,
  TemporaryFileSnapshotter,
  selectTemporaryVariables,
} from './temporary-files';

const MAX_FILES = 64; // native/user-files/file-backups.c
const MAX_TOTAL_BYTES = 64 << 20; // of all: the job stands still while they are copied
const INDEX_FILE = 'files.json';
const JOURNAL_SUFFIXES = ['-journal', '-wal']; // SQLite's, behind the name of a database
const SQLITE_SIDECAR_SUFFIX = /-(journal|wal|shm)$/;

/** A file of which there is a copy. */
export interface CopiedFile {
  readonly path: string;
  readonly mode: number;
  readonly sizeBytes: number;
  /** False: it is a journal that lay beside one that is. */
  readonly isOpen: boolean;
}

/** What a save knows of such files. */
export interface ReadWriteSnapshot {
  /** In the order of their copies; those that are open first. */
  readonly copied: readonly CopiedFile[];
  /** Journals that were not there. */
  readonly absent: readonly string[];
  /** Those that somebody else had open for writing. */
  readonly shared: readonly string[];
  /** Why none was copied, for half of them would be worse than nothing; empty: all were. */
  readonly skipReason: string;
}

/** What the node where a job runs says of its files. */
export interface JobFileNames {
  /** Paths of those that it has open to read and write. */
  readonly rewritten: readonly string[];
  /** What its environment says of temporary ones (temporary-files.ts). */
  readonly variables: readonly string[];
}

const EMPTY_SNAPSHOT: ReadWriteSnapshot = { copied: [], absent: [], shared: [], skipReason: '' };

/** Whether this is the save of a job, which nobody has asked for. */
export function isJobCheckpoint({ actor }: Pick<CheckpointRequest__Output, 'actor'>): boolean {
  return actor?.pid === SYSTEM_ACTOR.pid;
}

/** Of a job that stands still here, by its images. Of those that it has open: one more than can be copied, at most. */
export async function collectJobFileNames(
  agent: Pick<AgentContext, 'files'>,
  root: NodeProcess,
  images: string,
): Promise<JobFileNames> {
  const rewritten = readWriteFiles(images)
    .filter(({ path, mode }) => isRegular(mode) && isOnDisk(path))
    .map(({ path }) => path)
    .slice(0, MAX_FILES + 1);
  return { rewritten, variables: await readTemporaryVariables(agent, root) };
}

/** The database to which a journal belongs; of any other file its own path. Pure. */
export function databaseOf(path: string): string {
  return path.replace(SQLITE_SIDECAR_SUFFIX, '');
}

/**
 * Why a job with these files open is not begun again after its home's death; undefined: it is. SQLite has a lock for as
 * long as it uses a write-ahead log, which the job would be without: the next who closes the database removes the log. Pure.
 */
export function findWriteAheadLogObstacle(paths: readonly string[]): string | undefined {
  const database = paths.find((path) => paths.includes(`${path}-wal`) && paths.includes(`${path}-shm`));
  return database && `${database} has a write-ahead log, whose locks are lost when the home node fails`;
}

/** What the save in this directory has of them. */
export async function readFileSnapshot(checkpointDirectory: string): Promise<ReadWriteSnapshot> {
  const text = await readFile(join(checkpointDirectory, READ_WRITE_DIRECTORY, INDEX_FILE), 'utf8').catch(
    () => undefined,
  ); // it had none
  return text === undefined ? EMPTY_SNAPSHOT : (JSON.parse(text) as ReadWriteSnapshot);
}

/** The copies for one save. They lie beside it until its images are whole; `tidy` removes those that stay there. */
export class JobFileSnapshotter {
  private snapshot: ReadWriteSnapshot | undefined;
  private pendingSnapshot: Promise<void> | undefined;
  private isClosed = false;
  private readonly directory: string;
  private readonly temporary: TemporaryFileSnapshotter;

  /** `writtenByOthers`: which of some files somebody else has open for writing. */
  constructor(
    private readonly agent: Pick<AgentContext, 'files'>,
    private readonly checkpointPaths: CheckpointPaths,
    private readonly capacity: DiskCapacity,
    private readonly writtenByOthers: (paths: ReadonlySet<string>) => Promise<Iterable<string>>,
  ) {
    this.directory = fileCopiesPath(checkpointPaths);
    this.temporary = new TemporaryFileSnapshotter(agent, checkpointPaths, capacity);
  }

  /**
   * Copies these files of a job that stands still, and its temporary ones, in place of earlier copies. Of root's there are
   * none (`user` null): it does not begin by itself. `mayWrite`: whether the job could have such a file. Rejects
   * when a file system is silent.
   */
  async takeSnapshot(
    user: FileUser | null,
    { rewritten: paths, variables }: JobFileNames,
    mayWrite: (path: string) => boolean = () => true,
  ): Promise<void> {
    if (this.isClosed || this.pendingSnapshot !== undefined)
      throw new Error('cannot snapshot the files: the snapshotter is closed or already running');
    this.snapshot = undefined;
    if (user === null) return;
    this.pendingSnapshot = this.temporary
      .takeSnapshot(user, selectTemporaryVariables(variables, mayWrite))
      .then(
        async () =>
          void (this.snapshot = paths.length === 0 ? undefined : await this.copy(user, paths, mayWrite)),
      )
      .finally(() => (this.pendingSnapshot = undefined));
    await this.pendingSnapshot;
  }

  /** Resolves when nothing is being copied, and nothing will be: a host may ask for it whenever it likes. */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.pendingSnapshot?.catch(() => undefined); // who has asked for it hears of that
  }

  /** Makes them a part of the complete images, if there is room for both. The job may run again by now. */
  async addToCheckpoint(): Promise<void> {
    await this.close();
    if (this.snapshot !== undefined) await this.addReadWriteCopies(this.snapshot);
    await this.temporary.addToCheckpoint();
  }

  private async addReadWriteCopies(snapshot: ReadWriteSnapshot): Promise<void> {
    const { capacity, checkpointPaths } = this;
    const fits =
      totalBytes(snapshot.copied) + (await unsharedBytes(checkpointPaths.complete)) <= capacity.maxBytes;
    const storedSnapshot = fits || snapshot.skipReason !== '' ? snapshot : noSpaceSnapshot(capacity);
    const shared = [...(await this.writtenByOthers(new Set(storedSnapshot.copied.map(({ path }) => path))))];
    const directory = join(checkpointPaths.complete, READ_WRITE_DIRECTORY);
    await (storedSnapshot.skipReason === ''
      ? rename(this.directory, directory)
      : mkdir(directory, { mode: 0o700 }));
    await writeFile(join(directory, INDEX_FILE), JSON.stringify({ ...storedSnapshot, shared }), {
      mode: 0o600,
    });
  }

  private async copy(
    user: FileUser,
    paths: readonly string[],
    mayWrite: (path: string) => boolean,
  ): Promise<ReadWriteSnapshot> {
    const { files } = this.agent;
    const openPaths = new Set(paths.slice(0, MAX_FILES + 1));
    const disallowedPath = [...openPaths].find((path) => !isOnDisk(path) || !mayWrite(path));
    if (disallowedPath !== undefined)
      return skippedSnapshot(`${disallowedPath} is not a disk file that the job's node may write`);
    const nonUtf8Path = [...openPaths].find((path) => !isValidUtf8(path));
    const skipReason =
      nonUtf8Path === undefined
        ? findWriteAheadLogObstacle([...openPaths])
        : `the name of ${nonUtf8Path} is not valid UTF-8`;
    if (skipReason !== undefined) return skippedSnapshot(skipReason);
    const databases = [...openPaths].filter((path) => databaseOf(path) === path);
    const journals = databases
      .flatMap((path) => JOURNAL_SUFFIXES.map((suffix) => path + suffix))
      .filter(mayWrite);
    const names = [...new Set([...openPaths, ...journals])];
    const plan = planCopies(openPaths, names, await files.find(user, '', names), this.capacity);
    if (plan.skipReason !== '') return plan;
    await rm(this.directory, { recursive: true, force: true });
    await mkdir(this.directory, { mode: 0o700 });
    const copyArgs = plan.copied.map(({ path, sizeBytes }) => `${sizeBytes}:${path}`);
    // A save without them is still better than none.
    return files.run(['snapshot', formatUserArg(user), this.directory, ...copyArgs]).then(
      () => plan,
      (error: unknown) =>
        skippedSnapshot(`copying failed: ${error instanceof Error ? error.message : String(error)}`),
    );
  }
}

// By what its user has `found` under these names.
function planCopies(
  openPaths: ReadonlySet<string>,
  names: readonly string[],
  found: readonly (FoundFile | undefined)[],
  capacity: DiskCapacity,
): ReadWriteSnapshot {
  const copied: CopiedFile[] = [];
  const absent: string[] = [];
  for (const [index, path] of names.entries()) {
    const file = found[index];
    const isOpen = openPaths.has(path);
    if (file === undefined && !isOpen) absent.push(path);
    else if (file?.path === path && isRegular(file.mode) && file.mayRead && file.mayWrite)
      copied.push({ path, mode: file.mode, sizeBytes: file.sizeBytes, isOpen });
    else return skippedSnapshot(`${path} is not a regular file that the job's user may read and write`);
  }
  if (copied.length > MAX_FILES)
    return skippedSnapshot(`the job has more than ${MAX_FILES} read-write files`);
  const bytes = totalBytes(copied);
  if (bytes > MAX_TOTAL_BYTES)
    return skippedSnapshot(
      `the read-write files total ${formatBytes(bytes)}, above the limit of ${formatBytes(MAX_TOTAL_BYTES)}`,
    );
  return bytes > capacity.maxBytes ? noSpaceSnapshot(capacity) : { ...EMPTY_SNAPSHOT, copied, absent };
}

function skippedSnapshot(skipReason: string): ReadWriteSnapshot {
  return { ...EMPTY_SNAPSHOT, skipReason };
}

function noSpaceSnapshot({ limitReason }: DiskCapacity): ReadWriteSnapshot {
  return skippedSnapshot(`not enough space for the copies: ${limitReason}`);
}

function totalBytes(files: readonly CopiedFile[]): number {
  return files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

function isRegular(mode: number): boolean {
  return (mode & constants.S_IFMT) === constants.S_IFREG;
}
