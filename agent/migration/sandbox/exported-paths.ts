// Decides which of the home node's files an untrusted node may write through homefs, krg's FUSE file system.
// Applies the rules of native/homefs/home/exports.c to paths instead of inode numbers. No I/O.

/**
 * Returns whether an export covers `path`. An export of the user's home directory excludes the dot files
 * directly in that directory, and everything below them.
 *
 * @param home the user's home directory, if the user has one
 */
export function isExported(path: string, exportedPaths: readonly string[], home = '/'): boolean {
  return exportedPaths.some((exportRoot) => {
    if (path === exportRoot) return true;
    // An export of /, or of a directory above the user's home, covers the directory but not its contents.
    if (exportRoot === '/' || home.startsWith(`${exportRoot}/`)) return false;
    return path.startsWith(`${exportRoot}/`) && !(exportRoot === home && path.startsWith(`${home}/.`));
  });
}
