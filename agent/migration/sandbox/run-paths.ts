// Names the parts of the home node's /run that a sandbox gets. The rest of /run is local to each node.
// native/sandbox/homefs/common/run-paths.h decides the same for krg-homefs.
import { existsSync, readlinkSync } from 'node:fs';
import { posix } from 'node:path';
import { attempt } from '../../platform/linux/proc/proc';

const USER_DIRECTORIES = ['/run/user', '/run/lock', '/run/media'];

/** Returns the path in /run that holds this node's resolver configuration, or an empty list. */
function resolverPaths(): string[] {
  const link = attempt(() => readlinkSync('/etc/resolv.conf')) ?? '';
  const target = posix.resolve('/etc', link).replace(/^\/var\/run\//, '/run/');
  if (!target.startsWith('/run/')) return [];
  return [posix.dirname(target) === '/run' ? target : posix.dirname(target)];
}

/** Returns a value that changes whenever a new file server would serve other parts of /run. */
export function servedRunPaths(): string[] {
  // The file server itself creates /run/media.
  return ['/run/user', '/run/lock', ...resolverPaths()].filter((path) => existsSync(path));
}

/** Whether `path` is in the part of /run that a sandbox takes from the remote node. /run/krg is equivalent. */
export function isNodeLocal(path: string): boolean {
  if (!path.startsWith('/run/')) return false;
  const available = ['/run/krg', ...resolverPaths(), ...USER_DIRECTORIES];
  return !available.some((directory) => `${path}/`.startsWith(`${directory}/`));
}
