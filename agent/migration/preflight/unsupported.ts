// Names the kernel objects behind a descriptor or mapping that nothing can checkpoint, in words a user knows.
// Pure.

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

// Locks on files: which of a unit's stay held by a process that stays at home, so that it can move without
// them. Pure.

// whoever has the same open file has the lock; a POSIX lock is its process's own, a lease tells it something
const OPEN_FILE_LOCK_KINDS = new Set(['FLOCK', 'OFDLCK']);

/**
 * Why the locks held through a descriptor keep the unit where it is; undefined when it has none, or when they
 * can be left behind. `keptAtHome`: a process outside the unit has the same open file, at the place where it
 * was locked.
 */
export function fileLockReason(
  pid: number,
  fd: Pick<ProcFd, 'fd' | 'locks' | 'link'>,
  keptAtHome: boolean,
): Refusal | undefined {
  const lock = fd.locks.find((kind) => !keptAtHome || !OPEN_FILE_LOCK_KINDS.has(kind));
  return lock === undefined ? undefined : refusal('holds-file-lock', { pid, fd: fd.fd, lock, path: fd.link });
}
