// Helpers for the small state files that one krglab command leaves for later commands. Files are written
// atomically, and a missing file is not an error.
import { readFileSync, renameSync, writeFileSync } from 'node:fs';

/**
 * Returns whether an error means that a file does not exist, or no longer exists. /proc and the cgroup file
 * system report this condition with ESRCH or ENODEV.
 */
export function isMissing(error: unknown): boolean {
  const code = (error as NodeJS.ErrnoException | undefined)?.code;
  return code === 'ENOENT' || code === 'ESRCH' || code === 'ENODEV' || code === 'ENOTDIR';
}

/** Returns the contents of a file, or undefined if the file does not exist. */
export function readText(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}

/**
 * Reads a file written by `writeJson`, or returns undefined if the file does not exist. The type is not
 * validated, because only krglab writes these files.
 */
export function readJson<T>(path: string): T | undefined {
  const text = readText(path);
  return text === undefined ? undefined : (JSON.parse(text) as T);
}

/**
 * Writes a file atomically, through a temporary file. The mode is 0600 because some files contain secrets.
 */
export function writeText(path: string, text: string): void {
  writeFileSync(`${path}.tmp`, text, { mode: 0o600 });
  renameSync(`${path}.tmp`, path);
}

export function writeJson(path: string, value: unknown): void {
  writeText(path, `${JSON.stringify(value, undefined, 2)}\n`);
}

/**
 * Returns the last `lines` nonempty lines of a file, indented for appending to an error message. Returns an
 * empty string for a missing or empty file.
 */
export function tailOf(path: string, lines: number): string {
  const all = (readText(path) ?? '')
    .trimEnd()
    .split('\n')
    .filter((line) => line !== '');
  return all
    .slice(-lines)
    .map((line) => `\n  ${line}`)
    .join('');
}
