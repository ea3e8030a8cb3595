// File handling for `krgadm install` and `uninstall`. Writes the planned files under a root directory,
// records every created file and directory in a manifest, and later removes exactly those.
import { existsSync, mkdirSync, readFileSync, renameSync, rmdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { ok, refuse, type Result } from '../../../proto/errors';
import { underRoot, type PlannedFile } from './install-plan';

const MANIFEST = '/var/lib/krg/installed.json';

/**
 * The files and directories that an installation created. Paths are absolute and are interpreted under the
 * installation root. Parent directories come first.
 */
export interface Manifest {
  readonly files: readonly string[];
  readonly folders: readonly string[];
}

/**
 * Reads the manifest of the installation under `root`. Returns undefined if nothing is installed, or a
 * refusal if the manifest is corrupt.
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
 * Writes the planned files, replacing those of an earlier installation, and removes files that are no longer
 * planned. Refuses, before changing anything, if a target exists that krgadm did not install.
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
  // Record the planned files before writing them, so that an interrupted installation can be uninstalled
  // completely.
  writeManifest(root, { files: [...new Set([...previous.files, ...files])], folders });
  for (const { target, text } of planned) writeAtomically(underRoot(root, target), text);
  for (const target of previous.files.filter((file) => !files.includes(file)))
    rmSync(underRoot(root, target), { force: true });
  const manifest = { files, folders };
  writeManifest(root, manifest);
  return ok(manifest);
}

/**
 * Removes the installed files and the manifest, and then the directories that the installation created, if
 * they are empty.
 */
export function removeFiles(root: string, { files, folders }: Manifest): void {
  for (const file of [...files, MANIFEST]) rmSync(underRoot(root, file), { force: true });
  for (const folder of folders.toReversed()) removeIfEmpty(underRoot(root, folder));
}

/** Returns `folder` and its ancestors that do not exist under `root`, parents first. */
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
    // The directory may have gained other files or may already be gone. Neither is an error.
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
