// Preflight check for a guest that uses homefs. The user's CRIU dumps such a guest, and must find and open each
// file again by its path. An open file stays usable when the user loses that access, so only the migration would
// fail. The files of all other trees are checked for a specific target (file-identity.ts).
import { constants } from 'node:fs';
import { dirname } from 'node:path';
import type { Refusal } from '../../../proto/errors';
import { O_PATH } from '../../platform/linux/open-flags';
import type { FileUser } from '../../platform/linux/proc/credentials';
import type { FoundFile, UserFiles } from '../../platform/native/user-files';
import { mayOpen, restrictedFileRefusal } from './file-identity';
import type { TreeFile } from './tree-files';

// A user chooses the number of files, and the depth of each path.
const MAX_FILES = 1024;
const MAX_MISSING_FILES = 8;
const MAX_DEPTH = 64;

/**
 * Returns a refusal if `user` may no longer open one of the files by its path. Ignores a path that leads nowhere
 * or to another file, because the remote kernel misses a rename at home. Rejects if a file system does not respond.
 *
 * @param root the root directory of the guest's sandbox
 */
export async function revokedAccessReason(
  files: Pick<UserFiles, 'find'>,
  user: FileUser,
  root: string,
  inUse: readonly TreeFile[],
): Promise<Refusal | undefined> {
  const find = (paths: readonly string[]): Promise<(FoundFile | undefined)[]> =>
    files.find(user, root, paths);
  const wanted = inUse.slice(0, MAX_FILES);
  const found = await find(wanted.map(pathToSearch));
  const denied = wanted.find((file, index) => {
    const stat = found[index];
    const isSame = stat !== undefined && stat.inode === (file.inode ?? stat.inode);
    return isSame && !isOnlyPath(file) && !mayOpen(file, stat, user);
  });
  if (denied !== undefined) return restrictedFileRefusal(denied);
  for (const file of wanted.filter((_, index) => found[index] === undefined).slice(0, MAX_MISSING_FILES))
    if (await isBelowUnsearchable(find, pathToSearch(file))) return restrictedFileRefusal(file);
  return undefined;
}

// The lookup of "." needs the permission to enter the directory.
function pathToSearch({ path, use }: TreeFile): string {
  return use === 'cwd' || use === 'open-cwd' ? `${path}/.` : path;
}

function isOnlyPath({ use, descriptors = [] }: TreeFile): boolean {
  return (use === 'read' || use === 'directory') && descriptors.every(({ flags }) => (flags & O_PATH) !== 0);
}

// Recognizes a directory that the user can find but not enter.
async function isBelowUnsearchable(
  find: (paths: readonly string[]) => Promise<(FoundFile | undefined)[]>,
  path: string,
): Promise<boolean> {
  const ancestors: string[] = [];
  for (let at = dirname(path); at !== '/' && ancestors.length < MAX_DEPTH; at = dirname(at))
    ancestors.push(at);
  const found = await find(ancestors.flatMap((directory) => [`${directory}/.`, directory]));
  return ancestors.some((_, index) => {
    const [inside, directory] = found.slice(2 * index);
    return inside === undefined && ((directory?.mode ?? 0) & constants.S_IFMT) === constants.S_IFDIR;
  });
}
