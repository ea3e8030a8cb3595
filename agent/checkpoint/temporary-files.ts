// The temporary files of a job, open or not: when its home has died it may have removed them since its save, and a machine
// that starts empties /tmp. So its home copies them while it stands still, with the rights of its user.
import { mkdir, readFile, rename, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ok, refuse, type Result } from '../../proto';
import type { FileUser } from '../platform/linux/proc/credentials';
import type { NodeProcess } from '../platform/linux/process-table';
import { formatUserArg } from '../migration/home/open-file-backups';
import type { AgentContext } from '../context';
import type { DiskCapacity } from './disk-capacity';
import { unsharedBytes, TEMPORARY_DIRECTORY, temporaryArchivePath, type CheckpointPaths } from './store';

const TEMPORARY_DIRECTORIES = ['/tmp', '/var/tmp']; // not /dev/shm: what is put there is meant to be on no disk
const TMPDIR_PREFIX = 'TMPDIR=';
const ARCHIVE_FILE = 'files'; // in a directory, which is sent to no other node
const NOTE_FILE = 'note';
const MAX_VARIABLES = 64;
const MAX_VARIABLE_BYTES = 4096;
const MAX_ENVIRONMENT_BYTES = 128 << 10;
const COPY_TIMEOUT_MS = 2000; // the job stands still, and its host does not wait for long
const RESTORE_TIMEOUT_MS = 300_000; // all of its memory is read

/** Those variables with which a process began that say where temporary files are, as NAME=VALUE. */
export async function readTemporaryVariables(
  { files }: Pick<AgentContext, 'files'>,
  process: NodeProcess,
): Promise<string[]> {
  const [text] = await files.quota.read('environ', [process], MAX_ENVIRONMENT_BYTES);
  return selectTemporaryVariables(text?.toString().split('\0') ?? []);
}

/**
 * The same of a whole environment, or of what a host says. `mayWrite`: whether the job could have files in a directory.
 * Pure.
 */
export function selectTemporaryVariables(
  environment: readonly string[],
  mayWrite: (path: string) => boolean = () => true,
): string[] {
  const validVariables = environment.filter(
    (text) => /^\w+=[^\0]*$/.test(text) && text.length < MAX_VARIABLE_BYTES,
  );
  const tmpdir = validVariables
    .find((text) => text.startsWith(`${TMPDIR_PREFIX}/`))
    ?.slice(TMPDIR_PREFIX.length);
  // Of a home directory a host is not lent what begins with a dot.
  const writableTmpdirs = tmpdir !== undefined && mayWrite(join(tmpdir, '.any')) ? [tmpdir] : [];
  const referencingVariables = validVariables.filter(
    (text) =>
      !text.startsWith(TMPDIR_PREFIX) &&
      [...TEMPORARY_DIRECTORIES, ...writableTmpdirs].some((directory) => text.includes(directory)),
  );
  return [...writableTmpdirs.map((directory) => TMPDIR_PREFIX + directory), ...referencingVariables].slice(
    0,
    MAX_VARIABLES,
  );
}

/** The copies for one save. They lie beside it until its images are whole; `tidy` removes those that stay there. */
export class TemporaryFileSnapshotter {
  private snapshotResult: Result<string> | undefined;

  constructor(
    private readonly agent: Pick<AgentContext, 'files'>,
    private readonly paths: CheckpointPaths,
    private readonly capacity: DiskCapacity,
  ) {}

  /** Copies those of a job that stands still. Never rejects: a save without them is better than none. */
  async takeSnapshot(user: FileUser, variables: readonly string[]): Promise<void> {
    const { temporarySinceMs } = this.capacity;
    if (temporarySinceMs === undefined) return;
    const leadingArgs = [
      formatUserArg(user),
      temporaryArchivePath(this.paths),
      String(Math.floor(temporarySinceMs)),
    ];
    const args = ['save-temporary', ...leadingArgs, ...TEMPORARY_DIRECTORIES, ...variables];
    this.snapshotResult = await toResult(this.agent.files.run(args, COPY_TIMEOUT_MS));
  }

  /** Makes them a part of the complete images, if there are any, and room for both. */
  async addToCheckpoint(): Promise<void> {
    const { paths, capacity, snapshotResult } = this;
    if (snapshotResult === undefined) return;
    const { size } = snapshotResult.ok ? await stat(temporaryArchivePath(paths)) : { size: 0 };
    const fits = size === 0 || size + (await unsharedBytes(paths.complete)) <= capacity.maxBytes;
    const skipReason = snapshotResult.ok ? capacity.limitReason : snapshotResult.error.message;
    const note =
      snapshotResult.ok && fits ? snapshotResult.value : `temporary files were not copied: ${skipReason}`;
    if (size === 0 && note === '') return;
    const directory = join(paths.complete, TEMPORARY_DIRECTORY);
    await mkdir(directory, { mode: 0o700 });
    if (note !== '') await writeFile(join(directory, NOTE_FILE), note, { mode: 0o600 });
    if (size > 0 && fits) await rename(temporaryArchivePath(paths), join(directory, ARCHIVE_FILE));
  }
}

/** Why the save in this directory has not all of them; empty: nothing is known of that. */
export function readTemporaryFilesNote(checkpointDirectory: string): Promise<string> {
  return readFile(join(checkpointDirectory, TEMPORARY_DIRECTORY, NOTE_FILE), 'utf8').catch(() => '');
}

/**
 * Makes those again that are gone, by a copy of its `images` that is this user's. Resolves with what he should know;
 * refused where the job has to wait.
 */
export async function restoreTemporaryFiles(
  { files }: Pick<AgentContext, 'files'>,
  images: string,
  user: FileUser,
): Promise<Result<string>> {
  const archive = join(images, TEMPORARY_DIRECTORY, ARCHIVE_FILE);
  if ((await stat(archive).catch(() => undefined)) === undefined) return ok('');
  return toResult(files.run(['restore-temporary', formatUserArg(user), archive, images], RESTORE_TIMEOUT_MS));
}

function toResult(running: Promise<string>): Promise<Result<string>> {
  return running.then(ok, (error: unknown) =>
    refuse('temporary-files-failed', { error: error instanceof Error ? error.message : String(error) }),
  );
}
