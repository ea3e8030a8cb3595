// Decides whether a process tree is at a safe point: a moment at which the tree depends on no state that a
// migration changes. Unlike the other preflight checks, this check is waited for, and `migrate --force`
// overrides it. See docs/design/migration-protocol.md. No I/O.
//
// Device numbers differ between nodes. A program that walks a directory tree remembers the device of each
// directory, and fails or skips files when the number changes. Most such programs keep a directory open. A
// program that copies or compares two trees may read each directory in advance instead, and is recognized by
// the statuses of its two current directories on its stack.
import { createHash } from 'node:crypto';
import { constants } from 'node:fs';
import { refusal, type Refusal } from '../../../proto/errors';
import type { ProcFd } from '../../platform/linux/proc/proc';
import type { ProcessFd } from '../../platform/native/channel';
import { O_CLOEXEC } from '../../platform/linux/open-flags';

const FINGERPRINT_LENGTH = 16;

/** A process whose stack holds the statuses of two directories, as in a recursive copy. */
export interface DirectoryPair {
  readonly pid: number;
  readonly inodes: string;
}

/** The signs that a tree is walking directories. */
export interface WalkSigns {
  readonly directories: readonly ProcessFd[];
  readonly directoryPairs: readonly DirectoryPair[];
}

/** Returns the descriptors that are open directories. */
export function openDirectories(descriptors: readonly ProcessFd[]): ProcessFd[] {
  return descriptors.filter(({ fd }) => (fd.mode & constants.S_IFMT) === constants.S_IFDIR);
}

/** Returns the distinct fingerprints by which the next node recognizes these signs. */
export function directoryFingerprints({ directories, directoryPairs }: WalkSigns): string[] {
  const open = directories.map(({ fd }) => fingerprintOf(fd));
  return [...new Set([...open, ...directoryPairs.map(({ inodes }) => digest(inodes))])];
}

/**
 * Returns why a tree with these signs is not at a safe point, or undefined if it is.
 *
 * @param carried the fingerprints of the signs that the tree had when it arrived on this node. The
 *   device numbers have changed under these already, so they must not keep the tree from leaving again.
 */
export function unsafePointReason(
  { directories, directoryPairs }: WalkSigns,
  carried: readonly string[] = [],
): Refusal | undefined {
  const exempt = new Set(carried.map((fingerprint) => `#${fingerprint}`)); // see proto/number-set.ts
  const walked = directories.find(({ fd }) => !isMereHandle(fd) && !exempt.has(`#${fingerprintOf(fd)}`));
  if (walked !== undefined)
    return refusal('directory-open', { pid: walked.pid, fd: walked.fd.fd, path: walked.fd.link });
  const pair = directoryPairs.find(({ inodes }) => !exempt.has(`#${digest(inodes)}`));
  return pair && refusal('directory-walk', { pid: pair.pid });
}

/**
 * Like {@link unsafePointReason}, for a tree that may be blocked in flock(2) on the `locking` paths. Only the home
 * node's kernel can lock a directory for all nodes. A tree that waits there must stay, and a tree that homefs
 * holds in the call (`isServed`) must be able to return.
 */
export function unsafePointWhileLocking(
  signs: WalkSigns,
  carried: readonly string[] | undefined,
  locking: ReadonlySet<string>,
  isServed: boolean,
): Refusal | undefined {
  const awaited = signs.directories.find(({ fd }) => locking.has(fd.link));
  if (awaited !== undefined && !isServed)
    return refusal('directory-open', { pid: awaited.pid, fd: awaited.fd.fd, path: awaited.fd.link });
  const directories = signs.directories.filter(({ fd }) => fd.pos !== 0 || !locking.has(fd.link));
  return unsafePointReason({ ...signs, directories }, carried);
}

// Recognizes a directory that has never been read, and is open only to be locked or to be passed to other
// programs, as by `flock DIRECTORY COMMAND` or `exec 9<DIRECTORY`. The libraries that walk directories open
// them close-on-exec. An offset of 0 alone proves nothing, because fts(3) reopens each parent through "..".
// A deleted directory is recreated elsewhere (image-ghosts.ts), where ".." would lead to other files.
function isMereHandle({ pos, flags, locks, link }: ProcFd): boolean {
  return pos === 0 && !link.endsWith(' (deleted)') && ((flags & O_CLOEXEC) === 0 || locks.length > 0);
}

// Omits the PID, because children inherit the descriptor.
function fingerprintOf({ fd, pos, link }: ProcFd): string {
  return digest(`${fd} ${pos} ${link}`);
}

function digest(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, FINGERPRINT_LENGTH);
}
