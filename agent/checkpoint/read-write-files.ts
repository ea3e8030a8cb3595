// Copies the files that a job (a periodically checkpointed process tree) has open for both reading and
// writing, such as databases. After the home node fails, those files are newer than the checkpointed memory
// and must be rolled back. The home node therefore copies them while the job is frozen for a checkpoint, with
// the credentials of the job's user. The backups of all open files (open-file-backups.ts) are made at the same
// time, because a running job may rename or delete those files at any moment.
import { constants } from 'node:fs';
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { CheckpointRequest__Output } from '../../proto';
import { isValidUtf8 } from '../../proto/byte-text';
import { refusal, RefusalError } from '../../proto/errors';
import { formatBytes } from '../../scheduler/state/format';
import { readWriteFiles } from '../platform/criu/images';
import { idsOf, type FileUser } from '../platform/linux/proc/credentials';
import {
  backUpHeldFiles,
  isOnDisk,
  listWritablePaths,
  splitIntoBatches,
  withInodes,
} from '../migration/common/open-file-backups';
import { SYSTEM_ACTOR } from '../platform/native/may-signal';
import { MAX_DESCRIPTORS, type FoundFile } from '../platform/native/user-files';
import type { HeldFile } from '../platform/wire/control';
import type { AgentContext } from '../context';
import type { DiskCapacity } from './disk-capacity';
import {
  backupsPath,
  fileCopiesPath,
  unsharedBytes,
  READ_WRITE_DIRECTORY,
  type CheckpointPaths,
} from './store';

const MAX_FILES = 64; // the same limit as in native/migration/user-files/file-backups.c
const MAX_TOTAL_BYTES = 64 << 20; // for all files; the job is frozen during the copy
const MAX_PATH_BYTES = 1 << 20; // for all written paths in the index, which the main thread builds and parses
const INDEX_FILE = 'files.json';

export interface CopiedFile {
  readonly path: string;
  readonly mode: number;
  readonly sizeBytes: number;
}

/** A file that a job had open for writing, with the file's size while the job was frozen. */
export type WrittenFile = Pick<FoundFile, 'path' | 'inode' | 'sizeBytes'>;

/** The index of the read-write files in a checkpoint, stored as files.json. */
export interface ReadWriteSnapshot {
  /** The copied files. A file's index in this list identifies its copy. */
  readonly copied: readonly CopiedFile[];
  /** The files that another process also had open for writing. */
  readonly shared: readonly string[];
  /** Why no file was copied, or empty if all were copied. A partial copy would be worse than none. */
  readonly skipReason: string;
  /** The files that were open for writing. CRIU's images have no size for a file that is open for appending. */
  readonly written?: readonly WrittenFile[];
}

/** The information about a job's files that the node running the job provides. */
export interface JobFileNames {
  /** The paths of the files that the job has open for reading and writing. */
  readonly rewritten: readonly string[];
  /** The paths of all files that the job has open for writing. */
  readonly written: readonly string[];
  /** The inode number of each file in `written`. */
  readonly inodes: readonly number[];
}

const EMPTY_SNAPSHOT: ReadWriteSnapshot = { copied: [], shared: [], skipReason: '' };

/** Returns true for a periodic checkpoint of a job, and false for a checkpoint that a user requested. */
export function isJobCheckpoint({ actor }: Pick<CheckpointRequest__Output, 'actor'>): boolean {
  return actor?.pid === SYSTEM_ACTOR.pid;
}

/**
 * Collects the file names of a job that is frozen on this node, from its CRIU images. Returns at most one
 * path more than can be copied, so that exceeding the limit can be detected.
 *
 * @param inodes the result of `listWrittenInodes`
 */
export function collectJobFileNames(images: string, inodes: readonly number[]): JobFileNames {
  const rewritten = readWriteFiles(images)
    .filter(({ path, mode }) => isRegular(mode) && isOnDisk(path))
    .map(({ path }) => path)
    .slice(0, MAX_FILES + 1);
  return { rewritten, written: listWritablePaths(images), inodes };
}

/** Reads the index of the read-write files in a checkpoint. */
export async function readFileSnapshot(checkpointDirectory: string): Promise<ReadWriteSnapshot> {
  const text = await readFile(join(checkpointDirectory, READ_WRITE_DIRECTORY, INDEX_FILE), 'utf8').catch(
    () => undefined,
  ); // the index is missing if the job had no file open for writing
  return text === undefined ? EMPTY_SNAPSHOT : (JSON.parse(text) as ReadWriteSnapshot);
}

/**
 * Copies a job's files for one checkpoint. The copies are kept beside the checkpoint until its images are
 * complete. `removeUnfinished` deletes copies that are left there.
 */
export class JobFileSnapshotter {
  private snapshot: ReadWriteSnapshot | undefined;
  private pendingSnapshot: Promise<void> | undefined;
  private isClosed = false;
  private readonly directory: string;
  /** The files whose backups were made while the job was frozen. */
  private backedUp: readonly string[] = [];
  private written: readonly WrittenFile[] = [];
  private user: FileUser | 'root' = 'root';

  /** @param writtenByOthers returns those of the given files that another process has open for writing */
  constructor(
    private readonly agent: Pick<AgentContext, 'files'>,
    private readonly checkpointPaths: CheckpointPaths,
    private readonly capacity: DiskCapacity,
    private readonly writtenByOthers: (paths: ReadonlySet<string>) => Promise<Iterable<string>>,
  ) {
    this.directory = fileCopiesPath(checkpointPaths);
  }

  /**
   * Copies the open files of a frozen job, replacing any earlier copies. Rejects if
   * a file system does not respond.
   *
   * @param user 'root' for a job with root's credentials; only backups are made, because such a job is not
   *   restarted automatically after a reboot
   * @param mayWrite whether the job could have a given path open; used to validate paths that a remote node
   *   reports
   * @throws {RefusalError} if the paths of the written files are too long in total
   */
  async takeSnapshot(
    user: FileUser | 'root',
    { rewritten: paths, written, inodes }: JobFileNames,
    mayWrite: (path: string) => boolean = () => true,
  ): Promise<void> {
    if (this.isClosed || this.pendingSnapshot !== undefined)
      throw new Error('cannot snapshot the files: the snapshotter is closed or already running');
    assertPathsFitIndex(written);
    this.snapshot = undefined;
    this.user = user;
    const isValid =
      written.length <= MAX_DESCRIPTORS && written.every((path) => isOnDisk(path) && mayWrite(path));
    const allowed = isValid ? withInodes(written, inodes) : [];
    this.pendingSnapshot = this.backUp(user, allowed)
      .then(async () => {
        this.written = await this.measure(
          user,
          allowed.map(({ path }) => path),
        );
        if (user !== 'root' && paths.length > 0)
          this.snapshot = await this.copy(user, paths, allowed, mayWrite);
      })
      .finally(() => (this.pendingSnapshot = undefined));
    await this.pendingSnapshot;
  }

  /**
   * Waits for a copy in progress and rejects all later requests. This is needed because a remote node may
   * request a snapshot at any time.
   */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.pendingSnapshot?.catch(() => undefined); // the caller of takeSnapshot gets the error
  }

  /**
   * Moves the copies into the completed checkpoint, if the capacity suffices for the images and the copies.
   * Also flushes the files that the job writes. The job may already be running again.
   *
   * @returns whether the checkpoint now has the backups of all open files
   * @throws {RefusalError} if a file cannot be flushed
   */
  async addToCheckpoint(): Promise<boolean> {
    await this.close();
    if (this.snapshot !== undefined || this.written.length > 0)
      await this.addReadWriteCopies(this.snapshot ?? EMPTY_SNAPSHOT);
    await this.flush(); // can take minutes, so the search for other writers comes first
    const { complete } = this.checkpointPaths;
    // Backups are identified by their position in the images' list, which a remote node may have misreported.
    if (this.backedUp.length === 0 || !isDeepStrictEqual(this.backedUp, listWritablePaths(complete)))
      return false;
    const backups = backupsPath(this.checkpointPaths);
    for (const name of await readdir(backups)) await rename(join(backups, name), join(complete, name));
    return true;
  }

  // A restarted job does not repeat its output from before the checkpoint, so that output must be durable first.
  private async flush(): Promise<void> {
    for (const { batch } of splitIntoBatches(this.written.map(({ path }) => path)))
      await this.agent.files
        .runAlone('flush', { user: idsOf(this.user), paths: batch })
        .catch(({ message }: Error) => {
          throw new RefusalError(refusal('open-file-backup-failed', { error: message }));
        });
  }

  // After a failure, the caller's backUpOpenFiles() tries again and reports the reason.
  private async backUp(user: FileUser | 'root', held: readonly HeldFile[]): Promise<void> {
    this.backedUp = [];
    if (held.length === 0) return;
    const directory = backupsPath(this.checkpointPaths);
    await rm(directory, { recursive: true, force: true });
    await mkdir(directory, { mode: 0o700 });
    if ((await backUpHeldFiles(this.agent, directory, user, held)) === undefined)
      this.backedUp = held.map(({ path }) => path);
  }

  private async measure(user: FileUser | 'root', paths: readonly string[]): Promise<WrittenFile[]> {
    const found: (FoundFile | undefined)[] = [];
    for (const { batch } of splitIntoBatches(paths))
      found.push(...(await this.agent.files.find(user, '', batch)));
    return found.flatMap((file, index) =>
      file !== undefined && file.path === paths[index]
        ? { path: file.path, inode: file.inode, sizeBytes: file.sizeBytes }
        : [],
    );
  }

  private async addReadWriteCopies(snapshot: ReadWriteSnapshot): Promise<void> {
    const { capacity, checkpointPaths, written } = this;
    const fits =
      snapshot.copied.length === 0 ||
      totalBytes(snapshot.copied) + (await unsharedBytes(checkpointPaths.complete)) <= capacity.maxBytes;
    const storedSnapshot = fits ? snapshot : noSpaceSnapshot(capacity);
    const shared = [...(await this.writtenByOthers(new Set(storedSnapshot.copied.map(({ path }) => path))))];
    const directory = join(checkpointPaths.complete, READ_WRITE_DIRECTORY);
    await (storedSnapshot.copied.length > 0
      ? rename(this.directory, directory)
      : mkdir(directory, { mode: 0o700 }));
    await writeFile(join(directory, INDEX_FILE), JSON.stringify({ ...storedSnapshot, shared, written }), {
      mode: 0o600,
    });
  }

  private async copy(
    user: FileUser,
    paths: readonly string[],
    held: readonly HeldFile[],
    mayWrite: (path: string) => boolean,
  ): Promise<ReadWriteSnapshot> {
    const { files } = this.agent;
    const openPaths = new Set(paths.slice(0, MAX_FILES + 1));
    const disallowedPath = [...openPaths].find((path) => !isOnDisk(path) || !mayWrite(path));
    if (disallowedPath !== undefined)
      return skippedSnapshot(`${disallowedPath} is not a disk file that the job's node may write`);
    const nonUtf8Path = [...openPaths].find((path) => !isValidUtf8(path));
    if (nonUtf8Path !== undefined) return skippedSnapshot(`the name of ${nonUtf8Path} is not valid UTF-8`);
    const names = [...openPaths];
    const plan = planCopies(names, await files.find(user, '', names), this.capacity);
    if (plan.skipReason !== '') return plan;
    await rm(this.directory, { recursive: true, force: true });
    await mkdir(this.directory, { mode: 0o700 });
    const batch = { user: idsOf(user), directory: this.directory, first: 0 };
    const inodes = new Map(held.map(({ path, inode }) => [path, inode]));
    const wanted = plan.copied.map((file) => ({ ...file, inode: inodes.get(file.path) ?? 0 }));
    // A checkpoint without the copies is still better than no checkpoint.
    return files.run('snapshot', { batch, files: wanted }).then(
      () => plan,
      (error: unknown) =>
        skippedSnapshot(`copying failed: ${error instanceof Error ? error.message : String(error)}`),
    );
  }
}

// Counts the bytes in JSON, where a control character takes six.
function assertPathsFitIndex(paths: readonly string[]): void {
  let bytes = 0;
  for (const path of paths) {
    bytes += Buffer.byteLength(JSON.stringify(path));
    if (bytes <= MAX_PATH_BYTES) continue;
    const error = `the paths of the job's writable files total more than ${formatBytes(MAX_PATH_BYTES)}`;
    throw new RefusalError(refusal('open-file-backup-failed', { error }));
  }
}

// Decides which files to copy. `found` holds the result of looking up each of `names` with the user's
// credentials.
function planCopies(
  names: readonly string[],
  found: readonly (FoundFile | undefined)[],
  capacity: DiskCapacity,
): ReadWriteSnapshot {
  const copied: CopiedFile[] = [];
  for (const [index, path] of names.entries()) {
    const file = found[index];
    if (file?.path === path && isRegular(file.mode) && file.mayRead && file.mayWrite)
      copied.push({ path, mode: file.mode, sizeBytes: file.sizeBytes });
    else return skippedSnapshot(`${path} is not a regular file that the job's user may read and write`);
  }
  if (copied.length > MAX_FILES)
    return skippedSnapshot(`the job has more than ${MAX_FILES} read-write files`);
  const bytes = totalBytes(copied);
  if (bytes > MAX_TOTAL_BYTES)
    return skippedSnapshot(
      `the read-write files total ${formatBytes(bytes)}, above the limit of ${formatBytes(MAX_TOTAL_BYTES)}`,
    );
  return bytes > capacity.maxBytes ? noSpaceSnapshot(capacity) : { ...EMPTY_SNAPSHOT, copied };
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
