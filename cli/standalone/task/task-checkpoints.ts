// On-disk storage for the checkpoint (serialized state) of a JavaScript task, used by `krgrun --task
// --checkpoint-dir`. The directory must be writable only by the user, and also holds the key with which
// checkpoints are signed.
import { randomBytes } from 'node:crypto';
import {
  closeSync,
  constants,
  existsSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { ok, refuse, type Result } from '../../../proto/errors';

const KEY_BYTES = 32;

/** The checkpoint file and the signing key of one task. */
export class TaskCheckpoints {
  private constructor(
    private readonly directory: string,
    private readonly path: string,
    readonly key: Buffer,
  ) {}

  /**
   * Opens the checkpoint directory, creating the directory and the key if necessary. Unless `isRestart` is
   * set, an existing checkpoint causes a refusal, so that the checkpoint is not overwritten by accident.
   */
  static open(directory: string, file: string, isRestart: boolean): Result<TaskCheckpoints> {
    const name = `${file}.checkpoint`;
    try {
      mkdirSync(directory, { recursive: true, mode: 0o700 });
      // The owner of a parent can replace the directory, so the check and every later access use one
      // descriptor, which stays open until krgrun exits.
      const pinned = `/proc/self/fd/${openSync(directory, constants.O_DIRECTORY)}`;
      const path = join(pinned, name);
      if (!isPrivate(pinned, 0o022)) return refuse('task-directory-unsafe', { directory });
      if (!isRestart && existsSync(path))
        return refuse('task-checkpoint-exists', { path: join(directory, name) });
      const key = loadOrCreateKey(join(pinned, 'key'));
      return key === undefined
        ? refuse('task-key-invalid', { path: join(directory, 'key'), bytes: KEY_BYTES })
        : ok(new TaskCheckpoints(pinned, path, key));
    } catch (error) {
      return refuse('task-directory-unusable', { directory, error: (error as Error).message });
    }
  }

  /** Returns the stored checkpoint, or undefined if there is none. */
  read(): Buffer | undefined {
    return existsSync(this.path) ? readFileSync(this.path) : undefined;
  }

  /**
   * Replaces the stored checkpoint atomically and durably, so that a power loss leaves either the old or the
   * new checkpoint.
   *
   * @throws if the write fails
   */
  save(parts: readonly Buffer[]): void {
    write(`${this.path}.new`, parts);
    renameSync(`${this.path}.new`, this.path);
    sync(this.directory);
  }

  /** Deletes the checkpoint, after the task has completed. */
  remove(): void {
    rmSync(this.path, { force: true });
  }
}

/** Returns undefined if the key has the wrong size or is not private. */
function loadOrCreateKey(path: string): Buffer | undefined {
  if (!existsSync(path)) {
    write(`${path}.new`, [randomBytes(KEY_BYTES)]);
    renameSync(`${path}.new`, path);
  }
  const key = readFileSync(path);
  return key.length === KEY_BYTES && isPrivate(path, 0o077) ? key : undefined;
}

/** Returns whether the current user owns `path` and none of `forbiddenModeBits` is set. */
function isPrivate(path: string, forbiddenModeBits: number): boolean {
  const { uid, mode } = statSync(path);
  return uid === process.geteuid?.() && (mode & forbiddenModeBits) === 0;
}

function write(path: string, parts: readonly Buffer[]): void {
  const file = openSync(path, 'w', 0o600);
  try {
    for (const part of parts) for (let at = 0; at < part.length;) at += writeSync(file, part, at);
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}

function sync(directory: string): void {
  const file = openSync(directory, 'r');
  fsyncSync(file);
  closeSync(file);
}
