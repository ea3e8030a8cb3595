// Compresses the memory of a checkpoint (CRIU's pages-N.img files) with Zstandard, which typically halves the
// disk usage. CRIU cannot read the compressed files, so each restart works on a temporary decompressed copy
// of the checkpoint. The confined helper krg-compress, from `nativeDirectory`, does both conversions.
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
import { removeTree } from '../daemon/private-directory';
import { execFile, ProgramFailure } from '../linux/child-process';
import { bootTimeMs } from '../linux/proc/clocks';

const PAGES_FILE = /^pages-\d+\.img$/;
const SUFFIX = '.zst';
const MIN_COMPRESS_BYTES = 1 << 20;
const CONVERSION_TIMEOUT_MS = 600_000;
const MIN_FREE_BYTES = 64 << 20; // left free for other users of the disk
const HEAD_BYTES = 14;
const RESTART_COPY = /^\.v\d+\.restart-/;
const MAX_COPY_AGE_MS = 24 * 3_600_000; // far longer than CRIU needs to read a copy

/** The disk space reserved by running conversions, by device number. */
const reservedBytes = new Map<number, number>();

/** Whether the name is that of a CRIU image with memory pages, compressed or not. */
export function isPagesFile(name: string): boolean {
  return PAGES_FILE.test(name.endsWith(SUFFIX) ? name.slice(0, -SUFFIX.length) : name);
}

/**
 * Returns `name` if that pages file exists in the directory `images`, and otherwise the name of the
 * compressed file.
 */
export function pagesFileName(images: string, name: string): string {
  return existsSync(join(images, name)) ? name : `${name}${SUFFIX}`;
}

/**
 * Compresses the large pages files in an image directory and its subdirectories. A file stays uncompressed
 * if:
 * - the file is hard-linked with an earlier checkpoint;
 * - the file is mostly holes, which would count as used space on decompression;
 * - compression does not shrink the file;
 * - the disk lacks space.
 */
export async function compressMemory(nativeDirectory: string, images: string): Promise<void> {
  for (const entry of await readdir(images, { withFileTypes: true })) {
    const path = join(images, entry.name);
    if (entry.isDirectory()) await compressMemory(nativeDirectory, path);
    if (!entry.isFile() || !PAGES_FILE.test(entry.name)) continue;
    const { nlink, size, blocks } = await lstat(path);
    if (nlink === 1 && size >= MIN_COMPRESS_BYTES && 512 * blocks > size / 2)
      await compress(nativeDirectory, path, size);
  }
}

async function compress(nativeDirectory: string, path: string, size: number): Promise<void> {
  const compressed = `${path}${SUFFIX}`;
  const isSmaller = await convert(nativeDirectory, 'compress', path, compressed, size - 1).then(
    () => true,
    () => false,
  );
  await rm(isSmaller ? path : compressed, { force: true });
}

/**
 * Creates an uncompressed copy of a checkpoint for one restart. The copy is next to the checkpoint, inside a
 * directory that only root can enter.
 *
 * @param isOmitted selects the entries of `checkpoint` that the copy does without
 * @returns the image directory of the copy
 * @throws if decompression or a disk operation fails
 */
export async function makeDecompressedCopy(
  nativeDirectory: string,
  checkpoint: string,
  isOmitted?: (name: string) => boolean,
): Promise<string> {
  await removeOldCopies(dirname(checkpoint));
  const privateDirectory = await mkdtemp(join(dirname(checkpoint), `.${basename(checkpoint)}.restart-`));
  const images = join(privateDirectory, 'images');
  await removeCopyOnError(images, () => copyDecompressed(nativeDirectory, checkpoint, images, isOmitted));
  return images;
}

/** Runs `act`. If `act` throws, removes the copy that `makeDecompressedCopy` created and rethrows. */
export async function removeCopyOnError<T>(images: string, act: () => T | Promise<T>): Promise<T> {
  try {
    return await act();
  } catch (error) {
    await removeCopy(images);
    throw error;
  }
}

/** Removes a copy, given the path that `makeDecompressedCopy` returned. */
export async function removeCopy(images: string): Promise<void> {
  await removeTree(dirname(images));
}

/**
 * Removes the decompressed copies in `parent` that a power loss or an agent crash left behind: copies that
 * predate this boot or are older than a day.
 */
export async function removeOldCopies(parent: string): Promise<void> {
  const oldestMs = Math.max(bootTimeMs(), Date.now() - MAX_COPY_AGE_MS);
  for (const name of await readdir(parent).catch(() => [])) {
    const found = RESTART_COPY.test(name)
      ? await lstat(join(parent, name)).catch(() => undefined)
      : undefined;
    if (found !== undefined && found.mtimeMs < oldestMs) await removeCopy(join(parent, name, 'images'));
  }
}

// Uncompressed pages files are hard-linked instead of copied, if the file system supports hard links.
async function copyDecompressed(
  nativeDirectory: string,
  from: string,
  to: string,
  isOmitted?: (name: string) => boolean,
): Promise<void> {
  await mkdir(to, { mode: 0o700 });
  for (const entry of await readdir(from, { withFileTypes: true })) {
    if (isOmitted?.(entry.name) === true) continue;
    const path = join(from, entry.name);
    const copy = join(to, entry.name);
    if (entry.isDirectory()) await copyDecompressed(nativeDirectory, path, copy);
    else if (entry.isSymbolicLink()) await symlink(await readlink(path), copy);
    else if (!isPagesFile(entry.name)) await copyFile(path, copy);
    else if (entry.name.endsWith(SUFFIX))
      await decompress(nativeDirectory, path, copy.slice(0, -SUFFIX.length));
    else await link(path, copy).catch(() => copyFile(path, copy));
  }
}

async function decompress(nativeDirectory: string, path: string, copy: string): Promise<void> {
  try {
    await convert(nativeDirectory, 'decompress', path, copy, await decompressedSize(path));
  } catch (error) {
    const detail = error instanceof ProgramFailure ? error.stderr.trim() : (error as Error).message;
    throw new Error(`${path} could not be decompressed: ${detail || 'timed out'}`);
  }
}

// Reads Frame_Content_Size from the zstd frame header (RFC 8878, section 3.1.1.1).
async function decompressedSize(path: string): Promise<number> {
  const head = Buffer.alloc(HEAD_BYTES);
  const file = await open(path);
  await file.read(head).finally(() => file.close());
  const flags = head.readUInt8(4);
  const at = (flags & 0x20) === 0 ? 6 : 5;
  return flags >> 6 === 3 ? Number(head.readBigUInt64LE(at)) : head.readUInt32LE(at);
}

// Runs krg-compress, which writes at most `bytes` to `file`. Throws unless the disk has that much space beyond
// the existing reservations. Reservations let several conversions run concurrently without overfilling the disk.
async function convert(
  nativeDirectory: string,
  direction: 'compress' | 'decompress',
  input: string,
  file: string,
  bytes: number,
): Promise<void> {
  const { dev } = await lstat(dirname(file));
  const { bavail, bsize } = await statfs(dirname(file));
  const reservedByOthers = reservedBytes.get(dev) ?? 0;
  if (bavail * bsize - reservedByOthers - bytes < MIN_FREE_BYTES) throw new Error('not enough disk space');
  reservedBytes.set(dev, reservedByOthers + bytes);
  try {
    await execFile(join(nativeDirectory, 'krg-compress'), [direction, input, file, String(bytes)], {
      timeout: CONVERSION_TIMEOUT_MS,
    });
  } finally {
    reservedBytes.set(dev, (reservedBytes.get(dev) ?? 0) - bytes);
  }
}
