// The directories below which a restore recreates "ghosts", CRIU's term for deleted files that are still open.
// The kernel shows a ghost's path in /proc for the rest of the process's life, and programs look for their
// helpers and libraries relative to /proc/self/exe. No other user may therefore write to any ancestor.
import { chmodSync, chownSync, mkdirSync, statSync } from 'node:fs';
import type { FileUser } from '../linux/proc/credentials';

// Not configurable, because the target of a migration names this directory of the home node.
const PARENT = '/var/lib/krg-deleted';

const uidOf = (user: FileUser | 'root'): number => (user === 'root' ? 0 : user.uid);

/** Returns the path of the user's ghost directory, with a trailing slash. */
export function ghostDirectoryOf(user: FileUser | 'root'): string {
  return `${PARENT}/${uidOf(user)}/`;
}

/** Creates the user's ghost directory on this node, unless the directory exists. Throws on a disk error. */
export function makeGhostDirectory(user: FileUser | 'root'): void {
  const path = ghostDirectoryOf(user);
  if (statSync(path, { throwIfNoEntry: false })?.uid === uidOf(user)) return;
  mkdirSync(path, { recursive: true, mode: 0o700 });
  chmodSync(PARENT, 0o755); // the user's file server can watch only readable directories
  chownSync(path, uidOf(user), 0);
}
