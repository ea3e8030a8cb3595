// Files that are there whole or not at all, whenever the agent dies: written aside, then renamed.
import { dirname } from 'node:path';
import { closeSync, fsyncSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';

interface ReplaceOptions {
  /** Also after a loss of power, but for the name, which needs its directory to be synced. */
  readonly sync?: boolean;
  readonly mode?: number;
}

/** Puts `text` in the place of a file, or makes it. Throws when the disk refuses: then it is as before. */
export function replaceFile(
  file: string,
  text: string,
  { sync = false, mode = 0o600 }: ReplaceOptions = {},
): void {
  const temporaryFile = `${file}.new`;
  try {
    const descriptor = openSync(temporaryFile, 'w', mode);
    try {
      writeFileSync(descriptor, text); // writes on after a part: a full disk must not leave half of it
      if (sync) fsyncSync(descriptor);
    } finally {
      closeSync(descriptor);
    }
    renameSync(temporaryFile, file);
  } catch (error) {
    rmSync(temporaryFile, { force: true });
    if ((error as NodeJS.ErrnoException).code === 'ENOSPC')
      throw new Error(`the disk with ${dirname(file)} is full`, { cause: error });
    throw error;
  }
}

/** What `replaceFile` has put there; undefined where there is nothing. */
export function tryReadFile(file: string): string | undefined {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return undefined;
  }
}
