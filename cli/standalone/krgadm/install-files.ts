// Puts planned files in place below a root, remembers in a manifest what it made, and takes exactly that away
// again.
import { existsSync, mkdirSync, readFileSync, renameSync, rmdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { ok, refuse, type Result } from '../../../proto/errors';
import { underRoot, type PlannedFile } from './install-plan';

const MANIFEST = '/var/lib/krg/installed.json';

/** What an installation made; paths are absolute, below the root. Folders are listed parents first. */
export interface Manifest {
  readonly files: readonly string[];
  readonly folders: readonly string[];
}

/**
 * The manifest of what is installed below `root`; undefined: nothing is. Refuses when it cannot be read as
 * one.
 */
export function readManifest(root: string): Result<Manifest | undefined> {
  const path = underRoot(root, MANIFEST);
  if (!existsSync(path)) return ok(undefined);
  try {
    const { files, folders } = JSON.parse(readFileSync(path, 'utf8')) as Manifest;
    return ok({ files: files.map(String), folders: folders.map(String) });
  } catch {
    return refuse('install-manifest-damaged', { path });
  }
}

/**
 * Puts all files in place, replaces those of an earlier installation, and removes what is not planned any
 * more. Refuses before anything is changed.
 */
export function installFiles(
  root: string,
  planned: readonly PlannedFile[],
  previous: Manifest = { files: [], folders: [] },
): Result<Manifest> {
  const foreign = planned.find(
    ({ target }) => !previous.files.includes(target) && existsSync(underRoot(root, target)),
  );
  if (foreign !== undefined) return refuse('install-file-exists', { path: underRoot(root, foreign.target) });
  const folders = [...previous.folders];
  const files = planned.map(({ target }) => target);
  for (const folder of [dirname(MANIFEST), ...new Set(files.map(dirname))]) makeFolder(root, folder, folders);
  // First what is going to be there, so that an installation that was interrupted is taken away as a whole.
  writeManifest(root, { files: [...new Set([...previous.files, ...files])], folders });
  for (const { target, text } of planned) writeAtomically(underRoot(root, target), text);
  for (const target of previous.files.filter((file) => !files.includes(file)))
    rmSync(underRoot(root, target), { force: true });
  const manifest = { files, folders };
  writeManifest(root, manifest);
  return ok(manifest);
}

/** Removes the files, then those folders that were made for them and are empty now, then the manifest. */
export function removeFiles(root: string, { files, folders }: Manifest): void {
  for (const file of [...files, MANIFEST]) rmSync(underRoot(root, file), { force: true });
  for (const folder of [...folders].reverse()) removeIfEmpty(underRoot(root, folder));
}

/** The folders on the way to `folder` that are not there yet, parents first. */
export function missingFolders(root: string, folder: string): string[] {
  return folder === '/' || existsSync(underRoot(root, folder))
    ? []
    : [...missingFolders(root, dirname(folder)), folder];
}

function makeFolder(root: string, folder: string, created: string[]): void {
  if (folder === '/' || existsSync(underRoot(root, folder))) return;
  makeFolder(root, dirname(folder), created);
  mkdirSync(underRoot(root, folder), { mode: folder === dirname(MANIFEST) ? 0o700 : 0o755 });
  if (!created.includes(folder)) created.push(folder);
}

function removeIfEmpty(path: string): void {
  try {
    rmdirSync(path);
  } catch (error) {
    // Somebody else has put something there meanwhile, or it is gone: both are fine.
    if (!['ENOTEMPTY', 'EEXIST', 'ENOENT'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
}

function writeAtomically(path: string, text: string): void {
  writeFileSync(`${path}.new`, text, { mode: 0o644 });
  renameSync(`${path}.new`, path);
}

function writeManifest(root: string, manifest: Manifest): void {
  writeAtomically(underRoot(root, MANIFEST), `${JSON.stringify(manifest, null, 1)}\n`);
}
