// Which files a host can write to, by their names, as native/homefs/home/exports.c has it by their numbers. Pure.

/** `lent`: what a host was lent. `home`: the home directory of the user, if he has one. */
export function isExported(path: string, exportedPaths: readonly string[], home = '/'): boolean {
  return exportedPaths.some((exportRoot) => {
    if (path === exportRoot) return true;
    if (exportRoot === '/' || home.startsWith(`${exportRoot}/`)) return false; // who stands there works with none of it
    return path.startsWith(`${exportRoot}/`) && !(exportRoot === home && path.startsWith(`${home}/.`));
  });
}
