// Converts the paths that /proc shows for a tainted tree to the paths that the tree itself sees. Such a tree
// runs in a chroot, so that it cannot create namespaces; see native/lib/confined-root.h.

/** Must match CONFINED_ROOT in native/lib/confined-root.h. */
const CONFINED_ROOT = '/proc/krg-root';

/** Removes the root directory of a tainted tree from the start of a path. Returns any other text unchanged. */
export function withoutConfinedRoot(path: string): string {
  if (path === CONFINED_ROOT) return '/';
  return path.startsWith(`${CONFINED_ROOT}/`) ? path.slice(CONFINED_ROOT.length) : path;
}
