// Atomic file replacement. The text goes to a temporary file that is then renamed, so a crash of the agent
// never leaves a partial file.
import { dirname } from 'node:path';
import { closeSync, fsyncSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { open, rename, rm, writeFile } from 'node:fs/promises';

interface ReplaceOptions {
  /**
   * Whether to fsync the contents. To make the rename survive a power loss too, the caller must fsync the
   * directory.
   */
  readonly sync?: boolean;
  readonly mode?: number;
}

/**
 * Atomically creates or replaces a file.
 *
 * @throws if the write fails, in which case the file is unchanged
 */
export function replaceFile(
  file: string,
  text: string,
  { sync = false, mode = 0o600 }: ReplaceOptions = {},
): void {
  const temporaryFile = `${file}.new`;
  try {
    const descriptor = openSync(temporaryFile, 'w', mode);
    try {
      // Unlike writeSync, this call continues after a short write, so a full disk causes an error instead of
      // a truncated file.
      writeFileSync(descriptor, text);
      if (sync) fsyncSync(descriptor);
    } finally {
      closeSync(descriptor);
    }
    renameSync(temporaryFile, file);
  } catch (error) {
    rmSync(temporaryFile, { force: true });
    throw explainWriteError(file, error);
  }
}

/**
 * Atomically and durably creates or replaces a file with mode 0600, without blocking the main thread. Use for every
 * write whose frequency a user or another node chooses, because an fsync on a busy disk can take seconds. The
 * caller must serialize the calls for one file. Rejects on a disk error.
 */
export async function replaceFileDurably(file: string, text: string): Promise<void> {
  const temporaryFile = `${file}.pending`; // `replaceFile` may write the same file meanwhile
  try {
    await writeFile(temporaryFile, text, { mode: 0o600, flush: true });
    await rename(temporaryFile, file);
  } catch (error) {
    await rm(temporaryFile, { force: true });
    throw explainWriteError(file, error);
  }
  await flushDirectory(dirname(file));
}

function explainWriteError(file: string, error: unknown): unknown {
  if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') return error;
  return new Error(`the disk with ${dirname(file)} is full`, { cause: error });
}

/** Returns the text of a file, or undefined if the file is missing or unreadable. */
export function tryReadFile(file: string): string | undefined {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return undefined;
  }
}

/** Makes the renames in a directory survive a power loss. */
export function syncDirectory(directory: string): void {
  const descriptor = openSync(directory, 'r');
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

/** Like `syncDirectory`, without blocking the main thread. */
export async function flushDirectory(directory: string): Promise<void> {
  const opened = await open(directory, 'r');
  await opened.sync().finally(() => opened.close());
}
