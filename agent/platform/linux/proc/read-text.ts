// Reads small /proc files through one shared buffer. readFileSync allocates 64 KiB for each such file, which
// is expensive for an agent that reads hundreds of files per second.
import { closeSync, openSync, readSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';
import { textOf } from '../../../../proto/byte-text';
import { refusal, type Refusal } from '../../../../proto/errors';
import { TooLargeForMainThread } from '../../daemon/worker-jobs';

/** `names` decodes UTF-8 and escapes all other bytes, as in byte-text.ts. */
type Encoding = 'latin1' | 'utf8' | 'names';

/** The most that `readProcFile` returns. */
export const BUFFER_BYTES = 65_536;
const sharedBuffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);

/**
 * Returns the result of `read`, or undefined if `read` throws.
 *
 * @throws if no descriptor is free, because callers would take a running process for an exited one
 */
export function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (isDescriptorShortage(error)) throw error;
    return undefined; // typically, the process exited during the read
  }
}

/**
 * Returns the result of `read`, or undefined if no descriptor is free. For timers and event handlers, in which an
 * exception would end the agent. `read` must be safe to abandon at any step. Other errors are rethrown.
 */
export function unlessOutOfDescriptors<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (isDescriptorShortage(error)) return undefined;
    throw error;
  }
}

function isDescriptorShortage(error: unknown): boolean {
  return ['EMFILE', 'ENFILE'].includes((error as NodeJS.ErrnoException).code ?? '');
}

/**
 * Reads a file that the kernel returns completely in one read, which is true of single-record files such as
 * stat and cgroup. Throws if the file cannot be opened or read.
 */
export function readProcFile(path: string, encoding: Encoding = 'latin1'): string {
  const file = openSync(path, 'r');
  try {
    return readOpenFile(file, encoding);
  } finally {
    closeSync(file);
  }
}

/**
 * A system-wide /proc file that is polled every second, and is therefore opened only once. `read` throws if
 * the file does not exist.
 */
export class OpenProcFile {
  private file: number | undefined;

  constructor(private readonly path: string) {}

  read(): string {
    return readOpenFile((this.file ??= openSync(this.path, 'r')));
  }
}

/**
 * Returns the number on the line that starts with `name` and a colon, as in /proc/meminfo. Returns 0 if there
 * is no such line.
 */
export function numberAfter(text: string, name: string): number {
  const at = text.startsWith(`${name}:`) ? 0 : text.indexOf(`\n${name}:`) + 1;
  return at === 0 && !text.startsWith(`${name}:`)
    ? 0
    : Number.parseInt(text.slice(at + name.length + 1, at + name.length + 24), 10) || 0;
}

/** Reads an already open single-record /proc file from offset 0, with a single read. */
export function readOpenFile(file: number, encoding: Encoding = 'latin1'): string {
  const size = readSync(file, sharedBuffer, 0, BUFFER_BYTES, 0);
  return encoding === 'names'
    ? textOf(sharedBuffer.subarray(0, size))
    : sharedBuffer.toString(encoding, 0, size);
}

/**
 * Reads a table whose size users control, as latin1. Returns undefined if the table exceeds `maxBytes`, and an
 * empty string if the table cannot be read.
 */
export function readProcTable(path: string, maxBytes: number): string | undefined {
  try {
    const text = readLongProcFile(path, maxBytes);
    return text.length > maxBytes ? undefined : text;
  } catch {
    return '';
  }
}

// The kernel walks a table of sockets from its start for each page, so the time for a read grows quadratically.
// Each of a user's parallel requests repeats the read.
// A worker needs a limit too, because Node.js aborts the whole agent if one large allocation exceeds a worker's heap.
const MAX_TABLE_BYTES = isMainThread ? 256 << 10 : 16 << 20;

/** Reads a table of sockets. @throws {TooLargeForMainThread} if the table exceeds `MAX_TABLE_BYTES` */
export function requireProcTable(path: string): string {
  const text = readProcTable(path, MAX_TABLE_BYTES);
  if (text !== undefined) return text;
  throw new TooLargeForMainThread(
    refusal('kernel-table-too-large', { path, mib: MAX_TABLE_BYTES / 2 ** 20 }),
  );
}

/**
 * Reads a file that may need several reads, and decodes the bytes as latin1. Stops once the text exceeds
 * `maxBytes`. Throws if the file cannot be opened or read.
 */
export function readLongProcFile(path: string, maxBytes = Infinity): string {
  const file = openSync(path, 'r');
  try {
    let text = '';
    for (
      let count = readSync(file, sharedBuffer, 0, BUFFER_BYTES, null);
      count > 0 && text.length <= maxBytes;
      count = readSync(file, sharedBuffer, 0, BUFFER_BYTES, null)
    )
      text += sharedBuffer.toString('latin1', 0, count);
    return text;
  } finally {
    closeSync(file);
  }
}

const MAX_MOUNT_TABLE_BYTES = 4 << 20;

interface MountTable {
  /** The whole lines that fit the limit. The oldest mounts come first, starting with the mounts made at boot. */
  readonly text: string;
  /** Set if the table has further lines. */
  readonly tooLarge?: Refusal;
}

/** Reads a process's mountinfo. Throws if the file cannot be opened or read. */
export function readMountTable(pid: number | 'self' = 'self'): MountTable {
  const path = `/proc/${pid}/mountinfo`;
  const bytes = Buffer.from(readLongProcFile(path, MAX_MOUNT_TABLE_BYTES), 'latin1');
  if (bytes.length <= MAX_MOUNT_TABLE_BYTES) return { text: bytes.toString() };
  return {
    text: bytes.toString('utf8', 0, bytes.lastIndexOf('\n', MAX_MOUNT_TABLE_BYTES) + 1),
    tooLarge: refusal('kernel-table-too-large', { path, mib: MAX_MOUNT_TABLE_BYTES >> 20 }),
  };
}
