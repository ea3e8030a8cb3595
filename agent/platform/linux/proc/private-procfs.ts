// Redirects the agent's reads of /proc/PID to a private instance of procfs, which no other process can reach.
//
// Each instance has its own inodes and directory entries. In the shared /proc, a user can block a reader through
// those objects: with a file lease on a file of the user's process (Linux 6.1 grants such leases), with a stalled
// listing that holds a directory's lock, or by exiting with very many cached entries.
//
// native/proc-reader/addon.c mounts the instance without a mount point. Rootless agents and commands have no such
// instance, and treat a process with a leased file like one that has exited.
import { constants, openSync } from 'node:fs';

/** Matches the `/proc` of the directory itself and of a process's entries, but not that of system-wide files. */
const PROCESS_PREFIX = /^\/proc(?=$|\/\d|\/self\/)/;

let root = '/proc';

/** Makes the calling thread use the procfs instance whose root directory is open as `fd`. */
export function usePrivateProcfs(fd: number): void {
  root = `/proc/self/fd/${fd}`;
}

/**
 * Translates `/proc`, or a path below `/proc/PID`, to the private instance. Returns other paths unchanged, because a
 * container may have mounted files over /proc/meminfo and the like. The result is valid only in this process.
 */
export function privateProcPath(path: string): string {
  return path.replace(PROCESS_PREFIX, root);
}

/** Opens a file for reading. Throws EAGAIN instead of waiting for a lease on a process's file. */
export function openProcFile(path: string): number {
  return PROCESS_PREFIX.test(path)
    ? openSync(privateProcPath(path), constants.O_RDONLY | constants.O_NONBLOCK)
    : openSync(path, 'r');
}
