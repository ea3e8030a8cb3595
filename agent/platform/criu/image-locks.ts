// Edits the file locks in CRIU's images (filelocks.img). At restore, CRIU takes every lock that the image
// lists, so the agent removes the locks that must not be retaken and adds the locks that CRIU could not see.
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Writer } from 'protobufjs/minimal';
import { redirectOpenFile, type InheritedFile } from './image-root-opened';
import { changeImage, entriesOf, imageOf, numberIn, readImage } from './image-format';

const FILE_LOCKS = 'filelocks.img';
const EMPTY_IMAGE = Buffer.from('1943565416363254', 'hex'); // IMG_COMMON_MAGIC and FILE_LOCKS_MAGIC of criu/include/magic.h
const LOCK = { flag: 1, type: 2, pid: 3, fd: 4, start: 5, length: 6 } as const; // file_lock_entry of images/file-lock.proto
const IDS_FILES = 2; // task_kobj_ids_entry of images/core.proto
const FDINFO_FIELD = { id: 1, fd: 4 } as const; // fdinfo_entry of images/fdinfo.proto
const FLAGS: Readonly<Record<string, number>> = { POSIX: 1, FLOCK: 2, OFDLCK: 4 }; // criu/include/file-lock.h
const READ = 0;
const WRITE = 1;

/** A file lock, and the descriptor through which CRIU takes the lock. */
export interface ImageLock {
  readonly pid: number;
  readonly fd: number;
  /** POSIX, FLOCK or OFDLCK. */
  readonly kind: string;
  readonly write: boolean;
  readonly start: number | bigint;
  /** 0 means up to the end of the file. */
  readonly length: number | bigint;
}

/** Decides whether a dumped lock stays in the image. */
type LockFilter = (pid: number, fd: number, isPosix: boolean) => boolean;

/**
 * Rewrites the lock image in `directory`. Keeps only the dumped locks for which `shouldKeep` returns true,
 * and appends `added`: the locks that CRIU did not see during the dump.
 */
export function changeFileLocks(
  directory: string,
  shouldKeep: LockFilter,
  added: readonly ImageLock[],
): void {
  const image = join(directory, FILE_LOCKS);
  if (added.length > 0 && !existsSync(image)) writeFileSync(image, EMPTY_IMAGE);
  changeImage(directory, FILE_LOCKS, (before) => withFileLocks(before, shouldKeep, added));
}

/**
 * Returns the contents of filelocks.img with only the locks that `shouldKeep` accepts, followed by the
 * `added` locks.
 */
export function withFileLocks(image: Buffer, shouldKeep: LockFilter, added: readonly ImageLock[]): Buffer {
  const retained = entriesOf(image).filter(({ message }) =>
    shouldKeep(
      numberIn(message, LOCK.pid) ?? 0,
      numberIn(message, LOCK.fd) ?? 0,
      numberIn(message, LOCK.flag) === FLAGS.POSIX,
    ),
  );
  // Among the added locks, whole-file (FLOCK) locks come first. If an open file holds both a FLOCK lock and
  // range locks, krg-homefs hands the open file over only to the FLOCK request (incoming-locks.c).
  const order = added.toSorted((one, other) => Number(other.kind === 'FLOCK') - Number(one.kind === 'FLOCK'));
  return imageOf(image, [
    ...retained,
    ...order.map((lock) => ({ message: encodeLock(lock), raw: Buffer.alloc(0) })),
  ]);
}

/**
 * For a process that returns to its home node: makes the restore inherit the locked open files from
 * krg-homefs, the file server that held the locks while the process ran remotely. The locks are never
 * released, so no other process can take them in between. `address` is the file server's abstract socket.
 */
export function inheritLockedFiles(
  directory: string,
  locks: readonly (Pick<ImageLock, 'pid' | 'fd'> & { readonly ownerId: number })[],
  address: string,
): InheritedFile[] {
  const files = new Map(locks.map((lock) => [fileIdOf(directory, lock), lock.ownerId]));
  return [...files].flatMap(
    ([id, number]) =>
      redirectOpenFile(directory, id, { dev: 0, uniqueId: String(number), path: `@${address}` }) ?? [],
  );
}

/** Returns the ID in files.img of the open file behind a descriptor. */
export function fileIdOf(directory: string, { pid, fd }: Pick<ImageLock, 'pid' | 'fd'>): number {
  const read = (name: string): Buffer[] =>
    entriesOf(readImage(join(directory, name))).map(({ message }) => message);
  const [ids = Buffer.alloc(0)] = read(`ids-${pid}.img`);
  const descriptors = read(`fdinfo-${numberIn(ids, IDS_FILES) ?? 0}.img`);
  return (
    numberIn(
      descriptors.find((entry) => numberIn(entry, FDINFO_FIELD.fd) === fd) ?? Buffer.alloc(0),
      FDINFO_FIELD.id,
    ) ?? 0
  );
}

function encodeLock({ pid, fd, kind, write, start, length }: ImageLock): Buffer {
  const values = [FLAGS[kind] ?? 0, write ? WRITE : READ, pid, fd, start, length];
  const writer = Writer.create();
  for (const [index, value] of values.map(BigInt).entries())
    writer
      .uint32((index + 1) << 3)
      .uint64({ low: Number(BigInt.asUintN(32, value)), high: Number(value >> 32n), unsigned: true });
  return Buffer.from(writer.finish());
}
