// Checks and creates directories in which only root can add, remove or rename entries. Root can use paths in
// such a directory without the risk that a user swaps a component.
import { lstat, mkdir, realpath } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { ok, refuse, type Result } from '../../proto';

const GROUP_OTHER_WRITE_BITS = 0o022;
const STICKY_BIT = 0o1000; // others can create entries, but cannot replace root's

/**
 * Returns the real path of a directory, or a refusal that names the unsafe component. Every directory up to /
 * must be owned by root and writable only by root, except that ancestors may be writable if they are sticky.
 * Rejects if the directory does not exist.
 */
export async function resolveRootOwnedDirectory(directory: string): Promise<Result<string>> {
  const path = await realpath(directory);
  return (await checkRootOwnership(path, false)) ?? ok(path);
}

/**
 * Creates a directory and its missing parents, under the ownership rules of `resolveRootOwnedDirectory`, and
 * returns the real path.
 */
export async function makeRootOwnedDirectory(directory: string): Promise<Result<string>> {
  const missing: string[] = [];
  let existing = resolve(directory);
  for (; !(await pathExists(existing)); existing = dirname(existing)) missing.unshift(basename(existing));
  let path = await realpath(existing);
  const refusal = await checkRootOwnership(path, missing.length > 0);
  if (refusal !== undefined) return refusal;
  // Create one level at a time, without `recursive`. In a sticky parent, another user could create the first
  // level beforehand, and mkdir must then fail.
  for (const name of missing) await mkdir((path = join(path, name)), { mode: 0o700 });
  return ok(path);
}

// Checks from / downward, so that a component found to be safe cannot be replaced afterwards.
async function checkRootOwnership(path: string, mayBeSticky: boolean): Promise<Result<never> | undefined> {
  const names = path.split('/').filter((name) => name !== '');
  for (let depth = 0; depth <= names.length; depth++) {
    const ancestor = `/${names.slice(0, depth).join('/')}`;
    const stats = await lstat(ancestor);
    const isWritableByOthers = (stats.mode & GROUP_OTHER_WRITE_BITS) !== 0;
    const isSticky = (stats.mode & STICKY_BIT) !== 0 && (mayBeSticky || depth < names.length);
    if (!stats.isDirectory() || stats.uid !== 0 || (isWritableByOthers && !isSticky))
      return refuse('checkpoint-directory-unsafe', { path: ancestor });
  }
  return undefined;
}

async function pathExists(path: string): Promise<boolean> {
  return lstat(path).then(
    () => true,
    (error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return false;
      throw error;
    },
  );
}
