// Directories in which nobody but root can exchange anything, so that root may go by names in them.
import { lstat, mkdir, realpath } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { ok, refuse, type Result } from '../../proto';

const GROUP_OTHER_WRITE_BITS = 0o022;
const STICKY_BIT = 0o1000; // others may make something in it, and change nothing of root's

/**
 * The real path of a directory that is root's alone; or a refusal that names what is not: every directory up to /
 * must be root's and writable by nobody else, but that those above it may be sticky. Rejects when there is none.
 */
export async function resolveRootOwnedDirectory(directory: string): Promise<Result<string>> {
  const path = await realpath(directory);
  return (await checkRootOwnership(path, false)) ?? ok(path);
}

/** The same, made with what is missing above it. */
export async function makeRootOwnedDirectory(directory: string): Promise<Result<string>> {
  const missing: string[] = [];
  let existing = resolve(directory);
  for (; !(await pathExists(existing)); existing = dirname(existing)) missing.unshift(basename(existing));
  let path = await realpath(existing);
  const refusal = await checkRootOwnership(path, missing.length > 0);
  if (refusal !== undefined) return refusal;
  // one after the other: somebody else may make the first one, where that is sticky, and then this fails
  for (const name of missing) await mkdir((path = join(path, name)), { mode: 0o700 });
  return ok(path);
}

// From above, so that what was found to be root's stays so.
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
