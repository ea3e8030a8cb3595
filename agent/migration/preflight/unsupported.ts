// Builds the preflight's refusals for descriptors that prevent a migration: kernel objects that CRIU cannot
// dump, and file locks that would be lost. A lock can stay behind, and so survives the migration, if a
// process outside the tree keeps the lock. No I/O.

import type { ProcFd } from '../../platform/linux/proc/proc';
import { refusal, type Refusal } from '../../../proto/errors';

const KNOWN_UNSUPPORTED = [
  [/^\[io_uring\]$/, 'uses-io-uring'],
  [/^\[perf_event\]$/, 'uses-perf-event'],
  [/^\[userfaultfd\]$/, 'uses-userfaultfd'],
  [/^\[fanotify\]$/, 'uses-fanotify'],
  [/^\[?bpf/, 'uses-bpf'],
  [/^kvm-/, 'uses-kvm'],
  [/^seccomp/, 'uses-seccomp-notify'],
] as const;

/**
 * The refusal for a kernel object that CRIU cannot dump.
 *
 * @param link the object's name in /proc, such as `anon_inode:[io_uring]`
 * @param holder the process, and its descriptor unless the object is only mapped
 */
export function unsupportedObjectReason(link: string, holder: { pid: number; fd?: number }): Refusal {
  const name = link.replace(/^anon_inode:/, '');
  const code = KNOWN_UNSUPPORTED.find(([pattern]) => pattern.test(name))?.[1];
  return code === undefined
    ? refusal('unsupported-kernel-object', { ...holder, link })
    : refusal(code, holder);
}

// These locks belong to the open file description, so any process that shares the description keeps them. In
// contrast, a POSIX lock belongs to one process, and a file lease (F_SETLEASE) signals one process.
const OPEN_FILE_LOCK_KINDS = new Set(['FLOCK', 'OFDLCK']);

/**
 * Returns a refusal if the descriptor has a lock that prevents migration. Returns undefined if there is no
 * lock, or if all locks can stay behind.
 *
 * @param keptAtHome whether a process outside the tree shares the open file description, on the node where
 *   the lock was taken
 */
export function fileLockReason(
  pid: number,
  fd: Pick<ProcFd, 'fd' | 'locks' | 'link'>,
  keptAtHome: boolean,
): Refusal | undefined {
  const lock = fd.locks.find((kind) => !keptAtHome || !OPEN_FILE_LOCK_KINDS.has(kind));
  return lock === undefined ? undefined : refusal('holds-file-lock', { pid, fd: fd.fd, lock, path: fd.link });
}
