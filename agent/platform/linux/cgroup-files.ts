// Reads and writes the control files of cgroups without waiting. The owner of a delegated cgroup's file can take a
// lease on it (fcntl(2)), and a plain open(2) then blocks for 45 s. All access to a cgroup that a user may own must
// go through this module.
//
// An open fails with EAGAIN instead. A caller may treat that like any other content that the file's owner could write.
import { closeSync, constants, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bytesOf } from '../../../proto/byte-text';

const WRITE_FLAGS = constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC;

/** Returns a file of the cgroup `path`, decoded as latin1. Throws if the file cannot be read at once. */
export function readCgroupFile(path: string, name: string): string {
  return withFile(path, name, constants.O_RDONLY, (file) => readFileSync(file, 'latin1'));
}

/** Writes a file of the cgroup `path`. Throws if the file cannot be opened at once, or the kernel rejects the text. */
export function writeCgroupFile(path: string, name: string, text: string): void {
  withFile(path, name, WRITE_FLAGS, (file) => writeFileSync(file, text));
}

/**
 * Moves the process `pid` into the cgroup `path`, if `isWanted` returns true. `isWanted` is called after the open,
 * which the cgroup's owner can delay with the directory's lock. Throws like `writeCgroupFile`.
 */
export function addToCgroupIf(path: string, pid: number, isWanted: () => boolean): boolean {
  return withFile(path, 'cgroup.procs', WRITE_FLAGS, (file) => {
    if (!isWanted()) return false;
    writeFileSync(file, String(pid));
    return true;
  });
}

function withFile<T>(path: string, name: string, flags: number, use: (file: number) => T): T {
  const file = openSync(bytesOf(join(path, name)), flags | constants.O_NONBLOCK);
  try {
    return use(file);
  } finally {
    closeSync(file);
  }
}
