// The directories below which a restore recreates "ghosts", CRIU's term for deleted files that are still open.
// The kernel shows a ghost's path in /proc for the rest of the process's life, and programs look for their
// helpers and libraries relative to /proc/self/exe. No other user may therefore write to any ancestor.
import {
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  fstatSync,
  lstatSync,
  mkdirSync,
  openSync,
} from 'node:fs';
import type { FileUser } from '../linux/proc/credentials';

// Not configurable, because the target of a migration names this directory of the home node.
const PARENT = '/var/lib/krg-deleted';

const uidOf = (user: FileUser | 'root'): number => (user === 'root' ? 0 : user.uid);

/** Returns the path of the user's ghost directory, with a trailing slash. */
export function ghostDirectoryOf(user: FileUser | 'root'): string {
  return `${PARENT}/${uidOf(user)}/`;
}

/**
 * Creates the user's ghost directory on this node, unless the directory exists. Throws on a disk error, and if a
 * link or another user's directory is in the way. A confined service with UID 0 could have planted either.
 */
export function makeGhostDirectory(user: FileUser | 'root'): void {
  const uid = uidOf(user);
  withRootDirectory(PARENT, (parent) => {
    const path = `/proc/self/fd/${parent}/${uid}`;
    const existing = lstatSync(path, { throwIfNoEntry: false });
    if (existing?.uid === uid && existing.isDirectory()) return;
    fchmodSync(parent, 0o755); // the user's file server can watch only readable directories
    withRootDirectory(path, (directory) => fchownSync(directory, uid, 0));
  });
}

// Creates or opens a directory that belongs to root, without following a link in the last component.
function withRootDirectory(path: string, use: (fd: number) => void): void {
  mkdirSync(path, { recursive: true, mode: 0o700 });
  const fd = openSync(path, constants.O_DIRECTORY | constants.O_NOFOLLOW);
  try {
    const { uid } = fstatSync(fd);
    if (uid !== 0) throw new Error(`${PARENT} or a directory in it wrongly belongs to UID ${uid}`);
    use(fd);
  } finally {
    closeSync(fd);
  }
}
