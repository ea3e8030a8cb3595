// Saves and restores the temporary files of a job (a periodically checkpointed process tree), whether open or
// not. When the job is restarted after a failure of its home node, those files may be gone: the job may have
// deleted them since the checkpoint, and a reboot empties /tmp. The home node therefore copies them while the
// job is frozen, with the credentials of the job's user.
import { mkdir, readFile, rename, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ok, refuse, type Result } from '../../proto';
import type { FileUser } from '../platform/linux/proc/credentials';
import type { NodeProcess } from '../platform/linux/process-table';
import { formatUserArg } from '../migration/home/open-file-backups';
import type { AgentContext } from '../context';
import type { DiskCapacity } from './disk-capacity';
import { unsharedBytes, TEMPORARY_DIRECTORY, temporaryArchivePath, type CheckpointPaths } from './store';

// /dev/shm is excluded, because its contents are meant to stay off the disk
const TEMPORARY_DIRECTORIES = ['/tmp', '/var/tmp'];
const TMPDIR_PREFIX = 'TMPDIR=';
const ARCHIVE_FILE = 'files'; // kept in a subdirectory, which is never sent to other nodes
const NOTE_FILE = 'note';
const MAX_VARIABLES = 64;
const MAX_VARIABLE_BYTES = 4096;
const MAX_ENVIRONMENT_BYTES = 128 << 10;
const COPY_TIMEOUT_MS = 2000; // the job is frozen, and a remote node waits only briefly
// To find out which archived files belong to the job, the restore searches all of the job's checkpointed
// memory for their paths.
const RESTORE_TIMEOUT_MS = 300_000;

/** Returns the variables in a process's initial environment that refer to temporary files, as NAME=VALUE. */
export async function readTemporaryVariables(
  { files }: Pick<AgentContext, 'files'>,
  process: NodeProcess,
): Promise<string[]> {
  const [text] = await files.procMemory.read('environ', [process], MAX_ENVIRONMENT_BYTES);
  return selectTemporaryVariables(text?.toString().split('\0') ?? []);
}

/**
 * Selects TMPDIR and the variables that mention a temporary directory. The input is a whole environment, or
 * an unchecked list from a remote node. Pure.
 *
 * @param mayWrite whether the job could have a file at the given path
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
  // Keep TMPDIR only if the job may write any file there. The test uses a dotfile, because an untrusted node
  // may write other files in a user's home directory, but not dotfiles.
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

/**
 * Copies a job's temporary files for one checkpoint. The archive is kept beside the checkpoint until its
 * images are complete. `removeUnfinished` deletes an archive that is left there.
 */
export class TemporaryFileSnapshotter {
  private snapshotResult: Result<string> | undefined;

  constructor(
    private readonly agent: Pick<AgentContext, 'files'>,
    private readonly paths: CheckpointPaths,
    private readonly capacity: DiskCapacity,
  ) {}

  /**
   * Archives the temporary files of a frozen job. Never rejects, because a checkpoint without these files is
   * better than no checkpoint.
   */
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

  /**
   * Moves the archive into the completed checkpoint, if the archive is not empty and the capacity suffices
   * for both.
   */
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

/**
 * Returns the reason why a checkpoint lacks some temporary files, or an empty string if none are known to be
 * missing.
 */
export function readTemporaryFilesNote(checkpointDirectory: string): Promise<string> {
  return readFile(join(checkpointDirectory, TEMPORARY_DIRECTORY, NOTE_FILE), 'utf8').catch(() => '');
}

/**
 * Recreates the job's missing temporary files.
 *
 * @param images a copy of the checkpoint that `user` may read
 * @returns notes for the user, or a refusal if the job cannot be restarted yet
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
