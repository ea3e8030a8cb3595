// Reads the kernel's table of file locks, /proc/locks. Any user can make the table arbitrarily long, and the
// time for reading it grows with the square of its length. The reads are therefore asynchronous, bounded, and
// shared among all callers.
import { open } from 'node:fs/promises';
import { refusal, RefusalError } from '../../../../proto/errors';

/** About 70,000 locks. */
const MAX_TABLE_BYTES = 4 << 20;
const buffer = Buffer.allocUnsafeSlow(65_536);

let lastRead: Promise<unknown> = Promise.resolve();
let nextRead: Promise<string | undefined> | undefined;

// Resolves with undefined if the table is too long. A kernel without file locks has no table.
async function readBounded(): Promise<string | undefined> {
  const file = await open('/proc/locks').catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error;
  });
  if (file === undefined) return '';
  try {
    for (let text = ''; text.length <= MAX_TABLE_BYTES;) {
      const { bytesRead } = await file.read(buffer, 0, buffer.length, null);
      if (bytesRead === 0) return text;
      text += buffer.toString('latin1', 0, bytesRead);
    }
    return undefined;
  } finally {
    file.close().catch(() => undefined);
  }
}

// Joins the next read that has not started yet, so that the result is never older than the call.
function readShared(): Promise<string | undefined> {
  nextRead ??= lastRead.then(() => {
    nextRead = undefined;
    return readBounded();
  });
  lastRead = nextRead.catch(() => undefined);
  return nextRead;
}

async function readTable(): Promise<string> {
  const text = await readShared();
  if (text === undefined) throw new RefusalError(refusal('lock-table-too-long'));
  return text;
}

/**
 * Await this function before freezing a process whose locks will be read, to keep a delay out of the
 * downtime. The first read of /proc/locks after a pause waits for all CPUs to synchronize, which takes 10 ms
 * or more. Reads within the next 20 ms do not wait.
 */
export async function warmUpProcLocks(): Promise<void> {
  await readShared().catch(() => undefined);
}

/**
 * Maps the PID of each holder of POSIX locks to whether any of its locks is a write lock.
 *
 * @throws {RefusalError} if the table is too long
 */
export async function readPosixLocks(): Promise<Map<number, boolean>> {
  const holders = new Map<number, boolean>();
  for (const [, type, holder] of (await readTable()).matchAll(/^\d+: POSIX +\S+ +(\S+) +(\d+) /gm))
    holders.set(Number(holder), type === 'WRITE' || holders.get(Number(holder)) === true);
  return holders;
}

/**
 * Lists the holder and the file of every POSIX lock. `file` has the kernel's format MAJOR:MINOR:INODE.
 *
 * @throws {RefusalError} if the table is too long
 */
export async function readPosixLockedFiles(): Promise<{ pid: number; file: string; inode: number }[]> {
  const locks = (await readTable()).matchAll(/^\d+: POSIX +\S+ +\S+ +(\d+) (\S+:(\d+)) /gm);
  return [...locks].map(([, pid, file = '', inode]) => ({ pid: Number(pid), file, inode: Number(inode) }));
}

/**
 * Lists the process that has taken each flock(2) lock, and the file's inode number. Returns no locks if the table
 * is too long, so that one user's locks cannot keep every program with a mapped file from migrating.
 */
export async function readFlocks(): Promise<{ outerPid: number; inode: number }[]> {
  const locks = ((await readShared()) ?? '').matchAll(/^\d+: FLOCK +\S+ +\S+ +(\d+) \S+:(\d+) /gm);
  return [...locks].map(([, pid, inode]) => ({ outerPid: Number(pid), inode: Number(inode) }));
}

/**
 * Lists the POSIX locks in the text of /proc/PID/fdinfo/FD, which the process has taken through that descriptor.
 * A length of 0 means up to the end of the file.
 */
export function parseDescriptorPosixLocks(info: string): { write: boolean; start: bigint; length: bigint }[] {
  const lines = info.matchAll(/^lock:\t\d+: POSIX +\S+ +(\S+) +\S+ \S+ (\d+) (\d+|EOF)$/gm);
  return [...lines].map(([, type, start = '', end = '']) => ({
    write: type === 'WRITE',
    start: BigInt(start),
    length: end === 'EOF' ? 0n : BigInt(end) - BigInt(start) + 1n,
  }));
}
