// Reads and writes the control files of cgroups, whose paths need not be UTF-8.
import { closeSync, constants, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bytesOf } from '../../../proto/byte-text';

const WRITE_FLAGS = constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC;

/** Returns a file of the cgroup `path`, decoded as latin1. Throws if the file cannot be read. */
export function readCgroupFile(path: string, name: string): string {
  return withFile(path, name, constants.O_RDONLY, (file) => readFileSync(file, 'latin1'));
}

/** Writes a file of the cgroup `path`. Throws if the file cannot be opened, or the kernel rejects the text. */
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
  const file = openSync(bytesOf(join(path, name)), flags);
  try {
    return use(file);
  } finally {
    closeSync(file);
  }
}
