// The memory in saves, packed: mostly it takes half of the disk then. Whoever begins the program again gets a copy that
// is not.
import { existsSync } from 'node:fs';
import {
  copyFile,
  link,
  lstat,
  mkdir,
  mkdtemp,
  open,
  readdir,
  readlink,
  rm,
  statfs,
  symlink,
} from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { execFile, ProgramFailure } from '../linux/child-process';
import { bootTimeMs } from '../linux/proc/clocks';

const PAGES_FILE = /^pages-\d+\.img$/;
const SUFFIX = '.zst';
const MIN_COMPRESS_BYTES = 1 << 20;
const ZSTD_TIMEOUT_MS = 600_000;
const MIN_FREE_BYTES = 64 << 20; // left to others on the disk
const HEAD_BYTES = 14;
const RESTART_COPY = /^\.v\d+\.restart-/;
const MAX_COPY_AGE_MS = 24 * 3_600_000; // far above what CRIU reads one for
const NICE_INCREMENT = '10'; // the save does not count before, so it cannot wait for a CPU that is idle

/** What all that are under way may write, by the number of the disk. */
const reservedBytes = new Map<number, number>();

/** Whether a file of CRIU's images has memory, packed or not. */
export function isPagesFile(name: string): boolean {
  return PAGES_FILE.test(name.endsWith(SUFFIX) ? name.slice(0, -SUFFIX.length) : name);
}

/** What the file with this memory is called there, packed or not. */
export function pagesFileName(images: string, name: string): string {
  return existsSync(join(images, name)) ? name : `${name}${SUFFIX}`;
}

/**
 * Packs what is large in these images and no link to an earlier save. What gets no smaller stays as it is, and what
 * consists of holes mostly, which would count when it is unpacked; so does all where there is no zstd(1), or no room.
 */
export async function compressMemory(images: string): Promise<void> {
  for (const entry of await readdir(images, { withFileTypes: true })) {
    const path = join(images, entry.name);
    if (entry.isDirectory()) await compressMemory(path);
    if (!entry.isFile() || !PAGES_FILE.test(entry.name)) continue;
    const { nlink, size, blocks } = await lstat(path);
    if (nlink === 1 && size >= MIN_COMPRESS_BYTES && 512 * blocks > size / 2) await compress(path, size);
  }
}

async function compress(path: string, size: number): Promise<void> {
  const compressed = `${path}${SUFFIX}`;
  const command = ['nice', '-n', NICE_INCREMENT, 'zstd', '-q', '-1', '-o', compressed, path];
  const isSmaller = await runWithReservation(compressed, size, command).then(
    async () => (await lstat(compressed)).size < size,
    () => false,
  );
  await rm(isSmaller ? path : compressed, { force: true });
}

/**
 * Copies saved images for one restart, as CRIU reads them, beside the save and below a directory that only root can
 * enter. Throws when the disk refuses.
 */
export async function makeDecompressedCopy(checkpoint: string): Promise<string> {
  await removeOldCopies(dirname(checkpoint));
  const privateDirectory = await mkdtemp(join(dirname(checkpoint), `.${basename(checkpoint)}.restart-`));
  const images = join(privateDirectory, 'images');
  await removeCopyOnError(images, () => copyDecompressed(checkpoint, images));
  return images;
}

/** Does something with such a copy, which is removed when that fails. */
export async function removeCopyOnError<T>(images: string, act: () => T | Promise<T>): Promise<T> {
  try {
    return await act();
  } catch (error) {
    await removeCopy(images);
    throw error;
  }
}

/** Removes such a copy. */
export async function removeCopy(images: string): Promise<void> {
  await rm(dirname(images), { recursive: true, force: true });
}

/** Removes the copies of these saves that nobody reads any more, since their node has lost power, or their agent ended. */
export async function removeOldCopies(parent: string): Promise<void> {
  const oldestMs = Math.max(bootTimeMs(), Date.now() - MAX_COPY_AGE_MS);
  for (const name of await readdir(parent).catch(() => [])) {
    const found = RESTART_COPY.test(name)
      ? await lstat(join(parent, name)).catch(() => undefined)
      : undefined;
    if (found !== undefined && found.mtimeMs < oldestMs) await removeCopy(join(parent, name, 'images'));
  }
}

// Memory that is not packed is not copied where the file system has links.
async function copyDecompressed(from: string, to: string): Promise<void> {
  await mkdir(to, { mode: 0o700 });
  for (const entry of await readdir(from, { withFileTypes: true })) {
    const path = join(from, entry.name);
    const copy = join(to, entry.name);
    if (entry.isDirectory()) await copyDecompressed(path, copy);
    else if (entry.isSymbolicLink()) await symlink(await readlink(path), copy);
    else if (!isPagesFile(entry.name)) await copyFile(path, copy);
    else if (entry.name.endsWith(SUFFIX)) await decompress(path, copy.slice(0, -SUFFIX.length));
    else await link(path, copy).catch(() => copyFile(path, copy));
  }
}

async function decompress(path: string, copy: string): Promise<void> {
  try {
    await runWithReservation(copy, await decompressedSize(path), ['zstd', '-q', '-d', '-o', copy, path]);
  } catch (error) {
    const detail = error instanceof ProgramFailure ? error.stderr.trim() : (error as Error).message;
    throw new Error(`${path} could not be decompressed: ${detail || 'timed out'}`);
  }
}

// As zstd(1) has noted it at the beginning of what it has packed (RFC 8878, 3.1.1.1), and keeps to.
async function decompressedSize(path: string): Promise<number> {
  const head = Buffer.alloc(HEAD_BYTES);
  const file = await open(path);
  await file.read(head).finally(() => file.close());
  const flags = head.readUInt8(4);
  const at = (flags & 0x20) === 0 ? 6 : 5;
  return flags >> 6 === 3 ? Number(head.readBigUInt64LE(at)) : head.readUInt32LE(at);
}

// Runs a program that writes a file, of so many bytes at most: if the disk has them beside what others were promised,
// who need not wait for its end.
async function runWithReservation(
  file: string,
  bytes: number,
  [program = '', ...args]: readonly string[],
): Promise<void> {
  const { dev } = await lstat(dirname(file));
  const { bavail, bsize } = await statfs(dirname(file));
  const reservedByOthers = reservedBytes.get(dev) ?? 0;
  if (bavail * bsize - reservedByOthers - bytes < MIN_FREE_BYTES) throw new Error('not enough disk space');
  reservedBytes.set(dev, reservedByOthers + bytes);
  try {
    await execFile(program, args, { timeout: ZSTD_TIMEOUT_MS });
  } finally {
    reservedBytes.set(dev, (reservedBytes.get(dev) ?? 0) - bytes);
  }
}
