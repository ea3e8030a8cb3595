// Which files a host can write to, by their names, as native/room/home/lent.c has it by their numbers. Pure.

/** `lent`: what a host was lent. `home`: the home directory of the user, if he has one. */
export function isLent(path: string, lent: readonly string[], home = '/'): boolean {
  return lent.some((place) => {
    if (path === place) return true;
    if (place === '/' || home.startsWith(`${place}/`)) return false; // who stands there works with none of it
    return path.startsWith(`${place}/`) && !(place === home && path.startsWith(`${home}/.`));
  });
}
