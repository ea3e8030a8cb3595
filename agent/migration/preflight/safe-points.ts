// Decides whether a process tree is at a safe point: a moment at which the tree depends on no state that a
// migration changes. Unlike the other preflight checks, this check is waited for, and `migrate --force`
// overrides it. See docs/design/migration-protocol.md. No I/O.
//
// Device numbers differ between nodes. A program that walks a directory tree remembers the device of each
// directory, and fails or skips files when the number changes.
import { createHash } from 'node:crypto';
import { constants } from 'node:fs';
import { refusal, type Refusal } from '../../../proto/errors';
import type { ProcFd } from '../../platform/linux/proc/proc';
import type { ProcessFd } from '../../platform/native/channel';

const O_CLOEXEC = 0o2000000; // missing from Node's fs.constants
const FINGERPRINT_LENGTH = 16;

/** Returns the descriptors that are open directories. */
export function openDirectories(descriptors: readonly ProcessFd[]): ProcessFd[] {
  return descriptors.filter(({ fd }) => (fd.mode & constants.S_IFMT) === constants.S_IFDIR);
}

/** Returns the distinct fingerprints by which the next node recognizes these open directories. */
export function directoryFingerprints(directories: readonly ProcessFd[]): string[] {
  return [...new Set(directories.map(({ fd }) => fingerprintOf(fd)))];
}

/**
 * Returns why a tree with these open directories is not at a safe point, or undefined if it is.
 *
 * @param carried the fingerprints of the directories that were open when the tree arrived on this node. The
 *   device numbers have changed under these already, so they must not keep the tree from leaving again.
 */
export function unsafePointReason(
  directories: readonly ProcessFd[],
  carried: readonly string[] = [],
): Refusal | undefined {
  const exempt = new Set(carried);
  const walked = directories.find(({ fd }) => !isMereHandle(fd) && !exempt.has(fingerprintOf(fd)));
  return walked && refusal('directory-open', { pid: walked.pid, fd: walked.fd.fd, path: walked.fd.link });
}

// Recognizes a directory that has never been read, and is open only to be locked or to be passed to other
// programs, as by `flock DIRECTORY COMMAND` or `exec 9<DIRECTORY`. The libraries that walk directories open
// them close-on-exec. An offset of 0 alone proves nothing, because fts(3) reopens each parent through "..".
function isMereHandle({ pos, flags, locks }: ProcFd): boolean {
  return pos === 0 && ((flags & O_CLOEXEC) === 0 || locks.length > 0);
}

// Omits the PID, because children inherit the descriptor.
function fingerprintOf({ fd, pos, link }: ProcFd): string {
  return createHash('sha256').update(`${fd} ${pos} ${link}`).digest('hex').slice(0, FINGERPRINT_LENGTH);
}
