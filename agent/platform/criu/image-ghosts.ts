// What CRIU calls ghosts: open files and directories that have lost their names. It makes them anew by name, so
// they get names that nobody knew before: who owns the place of an old one can have put a link there since.
import { randomBytes } from 'node:crypto';
import { createReadStream, createWriteStream, existsSync } from 'node:fs';
import { open, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { FileUser } from '../linux/proc/credentials';
import type { FoundFile } from '../native/user-files';
import {
  bytesIn,
  changeEntries,
  changeField,
  changeImage,
  entriesOf,
  imageOf,
  numberIn,
  withFields,
  readImage,
} from './image-format';
import { refusal, type Refusal } from '../../../proto/errors';

const REMAPS = 'remap-fpath.img'; // remap_file_path_entry of CRIU's images/
const REMAP = { file: 1, ghost: 2, type: 3 } as const;
const IS_GHOST = 1;
const FILES = 'files.img';
const FILE_REG = 3; // file_entry of images/fdinfo.proto
const REG = { id: 1, name: 6 } as const; // reg_file_entry of images/regfile.proto
const GHOST = { uid: 1, gid: 2, mode: 3 } as const; // ghost_file_entry of images/ghost-file.proto
const HEADER_BYTES = 8;
const ENTRY_OFFSET = 12;
const HEAD_BYTES = 8192; // the entry has no more than a path; contents follow
const S_IFMT = 0o170000;
const S_IFREG = 0o100000;

// Everybody may make files there and nobody can exchange those of others; what was in memory stays in memory.
const STICKY_DIRECTORIES = ['/dev/shm/', '/tmp/', '/var/tmp/'];
const FALLBACK_DIRECTORY = '/var/tmp/';

/**
 * Prepares the ghosts in images that are about to be restored, with the rights of this user; null: root's.
 * Resolves with why that must not be: the images have contents that the user may not read, for everybody can
 * have any file open (O_PATH).
 */
export async function renameGhosts(directory: string, user: FileUser | null): Promise<Refusal | undefined> {
  const remaps = join(directory, REMAPS);
  const ghosts = existsSync(remaps) ? ghostsIn(readImage(remaps)) : new Map<number, number>();
  if (ghosts.size === 0) return undefined;
  for (const [file, ghost] of ghosts)
    if (user !== null && !(await chownGhost(user, join(directory, `ghost-file-${ghost.toString(16)}.img`))))
      return unreadableReason(nameOf(file, readImage(join(directory, FILES))));
  const nonce = randomBytes(8).toString('hex');
  changeImage(directory, FILES, (image) => withNewNames(image, ghosts, nonce));
  return undefined;
}

/** The numbers of files in files.img that are ghosts, each with that of its ghost; several may have one. */
export function ghostsIn(remaps: Buffer): Map<number, number> {
  return new Map(
    entriesOf(remaps)
      .filter(({ message }) => numberIn(message, REMAP.type) === IS_GHOST)
      .map(({ message }) => [numberIn(message, REMAP.file) ?? 0, numberIn(message, REMAP.ghost) ?? 0]),
  );
}

/** files.img with new names for these ghosts. */
export function withNewNames(image: Buffer, ghosts: ReadonlyMap<number, number>, nonce: string): Buffer {
  return changeEntries(image, (entry) =>
    changeField(entry, FILE_REG, (file) => {
      const ghost = ghosts.get(numberIn(file, REG.id) ?? 0);
      if (ghost === undefined) return file;
      const name = bytesIn(file, REG.name)?.toString('latin1') ?? '';
      const stickyDirectory =
        STICKY_DIRECTORIES.find((candidate) => name.startsWith(candidate)) ?? FALLBACK_DIRECTORY;
      return withFields(file, new Map([[REG.name, Buffer.from(`${stickyDirectory}krg-${nonce}-${ghost}`)]]));
    }),
  );
}

/** Why a program stays with a removed file that its user may not have. */
export function unreadableReason(path: string): Refusal {
  return refusal('deleted-file-unreadable', { path });
}

function nameOf(fileId: number, image: Buffer): string {
  const files = entriesOf(image).map(({ message }) => bytesIn(message, FILE_REG));
  const found = files.find((file) => file !== undefined && numberIn(file, REG.id) === fileId);
  return String(found === undefined ? fileId : bytesIn(found, REG.name));
}

function isInGroup({ gid, groups }: FileUser, groupId: number): boolean {
  return groupId === gid || groups.includes(groupId);
}

/** Whether a removed file may be made anew as this user's: everybody can have any open, if not for reading. */
export function mayOwnGhost(
  user: FileUser,
  { uid, gid, mode }: Pick<FoundFile, 'uid' | 'gid' | 'mode'>,
): boolean {
  const isReadable = uid === user.uid || (mode & (isInGroup(user, gid) ? 0o040 : 0o004)) !== 0;
  return (mode & S_IFMT) !== S_IFREG || isReadable;
}

// CRIU can make files of that user alone. False: it has contents that the user may not read.
async function chownGhost(user: FileUser, path: string): Promise<boolean> {
  const head = await readHead(path);
  const entry = head.subarray(ENTRY_OFFSET, ENTRY_OFFSET + head.readUInt32LE(HEADER_BYTES));
  const [uid, gid] = [numberIn(entry, GHOST.uid) ?? 0, numberIn(entry, GHOST.gid) ?? 0];
  const mode = numberIn(entry, GHOST.mode) ?? 0;
  if (uid === user.uid && isInGroup(user, gid)) return true;
  if (!mayOwnGhost(user, { uid, gid, mode })) return false;
  const owner = [
    [GHOST.uid, user.uid],
    [GHOST.gid, user.gid],
  ] as const;
  const copy = `${path}.new`;
  await writeFile(
    copy,
    imageOf(head, [{ message: withFields(entry, new Map(owner)), raw: Buffer.alloc(0) }]),
  );
  const contents = createReadStream(path, { start: ENTRY_OFFSET + entry.length });
  await pipeline(contents, createWriteStream(copy, { flags: 'a' }));
  await rename(copy, path);
  return true;
}

async function readHead(path: string): Promise<Buffer> {
  const file = await open(path);
  try {
    return (await file.read(Buffer.alloc(HEAD_BYTES), 0, HEAD_BYTES, 0)).buffer;
  } finally {
    await file.close();
  }
}
