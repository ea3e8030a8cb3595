// Checksums of the files in a checkpoint directory. After a power loss, a disk can return data other than
// what was written, and a restarted program would then run with corrupt memory. Each directory has its own
// `checksums` file.
import { existsSync } from 'node:fs';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execFile } from '../linux/child-process';

const CHECKSUM_FILE = 'checksums';
const FILES_PER_BATCH = 500; // limits the length of a cksum command line
const CKSUM_TIMEOUT_MS = 600_000;

/**
 * Records the checksums of the files in `directory`, and in each subdirectory that has no checksum file yet.
 * Rejects if a file cannot be read.
 */
export async function writeChecksums(directory: string): Promise<void> {
  for (const entry of await readdir(directory, { withFileTypes: true }))
    if (entry.isDirectory() && !existsSync(join(directory, entry.name, CHECKSUM_FILE)))
      await writeChecksums(join(directory, entry.name));
  await writeFile(join(directory, CHECKSUM_FILE), (await computeChecksums(directory)).join('\n'), {
    mode: 0o600,
  });
}

/**
 * Copies the recorded checksums of the named files, which the caller has hard-linked from `from` into `to`.
 *
 * @returns false if `from` has no checksum for one of the files
 */
export async function copyChecksums(from: string, to: string, names: readonly string[]): Promise<boolean> {
  const recorded = await readFile(join(from, CHECKSUM_FILE), 'utf8');
  const wanted = new Set(names);
  const lines = recorded.split('\n').filter((line) => wanted.has(nameIn(line)));
  await writeFile(join(to, CHECKSUM_FILE), lines.join('\n'), { mode: 0o600 });
  return lines.length === names.length;
}

/**
 * Verifies a directory and its subdirectories. A directory without a checksum file counts as intact.
 *
 * @returns the relative path of the first damaged or missing file, or undefined if there is none
 */
export async function findDamaged(directory: string): Promise<string | undefined> {
  const entries = await readdir(directory, { withFileTypes: true });
  for (const { name } of entries.filter((entry) => entry.isDirectory())) {
    const damaged = await findDamaged(join(directory, name));
    if (damaged !== undefined) return join(name, damaged);
  }
  const recorded = await readFile(join(directory, CHECKSUM_FILE), 'utf8').catch(() => undefined);
  if (recorded === undefined) return undefined;
  const current = new Set(await computeChecksums(directory));
  const mismatch = recorded.split('\n').find((line) => !current.has(line));
  return mismatch === undefined ? undefined : nameIn(mismatch);
}

function nameIn(line: string): string {
  return line.split(' ').slice(2).join(' ');
}

/**
 * Returns the error message for a checkpoint that cannot be restarted because `findDamaged` found a damaged
 * file.
 */
export function describeDamage(directory: string, damaged: string): string {
  return `${directory} is damaged: ${damaged} does not match its checksum`;
}

// Returns cksum(1) lines of the form "SUM SIZE NAME". A CRC is ten times as fast as a cryptographic hash, and
// is sufficient because an attacker cannot write to these directories.
async function computeChecksums(directory: string): Promise<string[]> {
  const entries = await readdir(directory, { withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile() && entry.name !== CHECKSUM_FILE);
  const names = files.map(({ name }) => name).sort();
  const lines: string[] = [];
  for (let at = 0; at < names.length; at += FILES_PER_BATCH) {
    const paths = names.slice(at, at + FILES_PER_BATCH).map((name) => join(directory, name));
    const { stdout } = await execFile('cksum', paths, { timeout: CKSUM_TIMEOUT_MS });
    lines.push(...stdout.trimEnd().split('\n'));
  }
  return lines.map((line) => line.replace(`${directory}/`, ''));
}
