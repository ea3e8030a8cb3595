// Whether a save is still what was written: a disk that has lost power may return something else, and a program would go
// on with that in its memory.
import { existsSync } from 'node:fs';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { execFile } from '../linux/child-process';

const CHECKSUM_FILE = 'checksums';
const FILES_PER_BATCH = 500; // names on one command line
const CKSUM_TIMEOUT_MS = 600_000;

/** Notes what the files in this directory are, and in those below where that is not noted. Rejects when they cannot be read. */
export async function writeChecksums(directory: string): Promise<void> {
  for (const entry of await readdir(directory, { withFileTypes: true }))
    if (entry.isDirectory() && !existsSync(join(directory, entry.name, CHECKSUM_FILE)))
      await writeChecksums(join(directory, entry.name));
  await writeFile(join(directory, CHECKSUM_FILE), (await computeChecksums(directory)).join('\n'), {
    mode: 0o600,
  });
}

/** Notes the same of files that are linked from another directory as they are noted there. False: they are not. */
export async function copyChecksums(from: string, to: string, names: readonly string[]): Promise<boolean> {
  const recorded = await readFile(join(from, CHECKSUM_FILE), 'utf8');
  const lines = recorded.split('\n').filter((line) => names.includes(nameIn(line)));
  await writeFile(join(to, CHECKSUM_FILE), lines.join('\n'), { mode: 0o600 });
  return lines.length === names.length;
}

/** The first file that is not what it was, there or in a directory below; undefined: all are, or nothing was noted. */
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

/** Why a program cannot be begun again from there. */
export function describeDamage(directory: string, damaged: string): string {
  return `${directory} is damaged: ${damaged} does not match its checksum`;
}

// Lines of cksum(1), "SUM SIZE NAME": ten times as fast as those that withstand an attacker, who cannot come here.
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
