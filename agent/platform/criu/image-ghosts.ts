// Prepares ghost files in CRIU's images for a restore. "Ghost" is CRIU's term for an open file or directory
// that has been deleted. CRIU recreates a ghost under its old path, where the directory's owner may have
// placed a symbolic link since. This module therefore gives each ghost an unpredictable new path, in a
// private directory that native/migration/preload/ghost-directories.c creates during the restore.
import { randomBytes } from 'node:crypto';
import { createReadStream, createWriteStream, existsSync } from 'node:fs';
import { open, readdir, rename, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { hasFreeSpaceMargin } from '../daemon/private-directory';
import type { FileUser } from '../linux/proc/credentials';
import type { FoundFile } from '../native/user-files';
import { ghostDirectoryOf, makeGhostDirectory } from './ghost-directory';
import {
  bytesIn,
  changeEntries,
  changeField,
  changeImage,
  entriesOf,
  imageOf,
  numberIn,
  pathIn,
  withFields,
  readImage,
} from './image-format';
import { refusal, type Refusal } from '../../../proto/errors';
import { NumberMap } from '../../../proto/number-set';

const REMAPS = 'remap-fpath.img'; // remap_file_path_entry in CRIU's images/
const REMAP = { file: 1, ghost: 2, type: 3 } as const;
const IS_GHOST = 1;
const FILES = 'files.img';
const FILE_REG = 3; // file_entry of images/fdinfo.proto
const REG = { id: 1, name: 6, mode: 10 } as const; // reg_file_entry of images/regfile.proto
const GHOST = { uid: 1, gid: 2, mode: 3 } as const; // ghost_file_entry of images/ghost-file.proto
const HEADER_BYTES = 8;
const ENTRY_OFFSET = 12;
const HEAD_BYTES = 8192; // covers the entry, which holds at most a path
const S_IFMT = 0o170000;
const S_IFREG = 0o100000;
const SET_ID_BITS = 0o6000;
const EXECUTE_BITS = 0o111;

// A data file that lay directly in a temporary directory never had a protected path. Its ghost stays below that
// directory, also in later restores, so a file from /dev/shm stays in memory.
const TEMP_FILE_PATTERN = /^(\/(?:dev\/shm|tmp|var\/tmp)\/)(?:krg-[0-9a-f]{16}-ghosts\/)?[^/]+$/;

/** The files that a restored tree sees: this node's, or a file server's. */
type FileView = 'local' | 'served';

/**
 * Renames the ghosts in images that are about to be restored, and makes `user` their owner. `user` is null
 * for a restore as root.
 *
 * @returns a refusal if the user may not read a ghost's contents. An open descriptor does not prove read
 *   access, because any user can open any file with O_PATH.
 */
export async function renameGhosts(
  directory: string,
  user: FileUser | 'root',
  view: FileView,
): Promise<Refusal | undefined> {
  const remaps = join(directory, REMAPS);
  const ghosts = existsSync(remaps) ? ghostsIn(readImage(remaps)) : new NumberMap<number>([]);
  if (ghosts.size === 0) return undefined;
  const fileByGhost = new NumberMap([...ghosts].map(([file, ghost]) => [ghost, file]));
  for (const [ghost, file] of fileByGhost)
    if (user !== 'root' && !(await chownGhost(user, join(directory, `ghost-file-${ghost.toString(16)}.img`))))
      return unreadableReason(nameOf(file, readImage(join(directory, FILES))));
  if (view === 'local') makeGhostDirectory(user); // otherwise the file server's node has created the directory
  changeImage(directory, FILES, (image) => withNewNames(image, ghosts, ghostDirectoryOf(user)));
  return undefined;
}

/**
 * Checks a finished dump before its ghosts leave the source. The preflight cannot see a descriptor that is in
 * flight in a Unix socket.
 *
 * @returns a refusal if `user` may not read the contents of a ghost
 */
export async function unreadableGhostReason(directory: string, user: FileUser): Promise<Refusal | undefined> {
  for (const name of await readdir(directory)) {
    const id = /^ghost-file-([0-9a-f]+)\.img$/.exec(name)?.[1];
    if (id === undefined || mayOwnGhost(user, (await readGhost(join(directory, name))).file)) continue;
    const ghosts = [...ghostsIn(readImage(join(directory, REMAPS)))];
    const [file = 0] = ghosts.find(([, ghost]) => ghost === Number.parseInt(id, 16)) ?? [];
    return unreadableReason(nameOf(file, readImage(join(directory, FILES))));
  }
  return undefined;
}

/**
 * Maps the ID of each deleted file in files.img to the ID of its ghost. Several open files can share one
 * ghost.
 */
export function ghostsIn(remaps: Buffer): NumberMap<number> {
  return new NumberMap(
    entriesOf(remaps)
      .filter(({ message }) => numberIn(message, REMAP.type) === IS_GHOST)
      .map(({ message }) => [numberIn(message, REMAP.file) ?? 0, numberIn(message, REMAP.ghost) ?? 0]),
  );
}

/**
 * Returns files.img with each ghost renamed to `krg-NONCE-ghosts/krg-NONCE-GHOST` in `parent` or in its
 * temporary directory. native/sandbox/common/ghost-name.h recognizes these names. Each directory gets its own nonce, because
 * every user can read a nonce in a temporary directory.
 */
export function withNewNames(image: Buffer, ghosts: Pick<NumberMap<number>, 'get'>, parent: string): Buffer {
  const prefixes = new Map<string, string>();
  // All hard links of a ghost get one path. CRIU would create a missing directory for a second path itself.
  const directoryBySuffix = new Map<string, string>();
  return changeEntries(image, (entry) =>
    changeField(entry, FILE_REG, (file) => {
      const ghost = ghosts.get(numberIn(file, REG.id) ?? 0);
      if (ghost === undefined) return file;
      const suffix = `-${ghost}`;
      const directory = directoryBySuffix.get(suffix) ?? tempDirectoryOf(file) ?? parent;
      directoryBySuffix.set(suffix, directory);
      const prefix = prefixes.get(directory) ?? `krg-${randomBytes(8).toString('hex')}`;
      prefixes.set(directory, prefix);
      const name = Buffer.from(`${directory}${prefix}-ghosts/${prefix}${suffix}`);
      const changes = new Map<number, Buffer | undefined>([[REG.name, name]]);
      // CRIU would compare this mode with the ghost's, from which `chownGhost` may have removed the bits.
      if (((numberIn(file, REG.mode) ?? 0) & SET_ID_BITS) !== 0) changes.set(REG.mode, undefined);
      return withFields(file, changes);
    }),
  );
}

function tempDirectoryOf(file: Buffer): string | undefined {
  const isDataFile = ((numberIn(file, REG.mode) ?? 0) & EXECUTE_BITS) === 0;
  return isDataFile ? TEMP_FILE_PATTERN.exec(pathIn(file, REG.name))?.[1] : undefined;
}

/** The refusal for a process that holds a deleted file which its user may not read. */
export function unreadableReason(path: string): Refusal {
  return refusal('deleted-file-unreadable', { path });
}

function nameOf(fileId: number, image: Buffer): string {
  const files = entriesOf(image).map(({ message }) => bytesIn(message, FILE_REG));
  const found = files.find((file) => file !== undefined && numberIn(file, REG.id) === fileId);
  return found === undefined ? String(fileId) : pathIn(found, REG.name);
}

function isInGroup({ gid, groups }: FileUser, groupId: number): boolean {
  return groupId === gid || groups.includes(groupId);
}

/** Whether the file is a regular file of another user. */
export function isForeignFile(user: FileUser, { uid, mode }: Pick<FoundFile, 'uid' | 'mode'>): boolean {
  return (mode & S_IFMT) === S_IFREG && uid !== user.uid;
}

/**
 * Whether the mode bits allow a deleted file to be recreated with `user` as its owner. A regular file must be
 * readable by the user, because any user can hold an O_PATH descriptor of an unreadable file. An ACL can still
 * deny the access, which only the source node can check.
 */
export function mayOwnGhost(user: FileUser, file: Pick<FoundFile, 'uid' | 'gid' | 'mode'>): boolean {
  return !isForeignFile(user, file) || (file.mode & (isInGroup(user, file.gid) ? 0o040 : 0o004)) !== 0;
}

// Changes the owner in a ghost image to `user`, because an unprivileged CRIU can create only that user's
// files. Returns false if the user may not read the contents.
async function chownGhost(user: FileUser, path: string): Promise<boolean> {
  const { head, entry, file } = await readGhost(path);
  if (file.uid === user.uid && isInGroup(user, file.gid)) return true;
  if (!mayOwnGhost(user, file)) return false;
  const { size } = await stat(path);
  if (!hasFreeSpaceMargin(dirname(path), size))
    throw new Error(
      `not enough disk space in ${dirname(path)} for the image of a deleted file (${size} bytes); free space there`,
    );
  const owner = [
    [GHOST.uid, user.uid],
    [GHOST.gid, user.gid],
    [GHOST.mode, file.mode & ~SET_ID_BITS], // another user may have chosen the contents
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

interface Ghost {
  readonly head: Buffer;
  readonly entry: Buffer;
  readonly file: { readonly uid: number; readonly gid: number; readonly mode: number };
}

async function readGhost(path: string): Promise<Ghost> {
  const head = await readHead(path);
  const entry = head.subarray(ENTRY_OFFSET, ENTRY_OFFSET + head.readUInt32LE(HEADER_BYTES));
  const field = (name: keyof typeof GHOST): number => numberIn(entry, GHOST[name]) ?? 0;
  const owner = { uid: field('uid'), gid: field('gid') };
  return { head, entry, file: { ...owner, mode: field('mode') } };
}

async function readHead(path: string): Promise<Buffer> {
  const file = await open(path);
  try {
    return (await file.read(Buffer.alloc(HEAD_BYTES), 0, HEAD_BYTES, 0)).buffer;
  } finally {
    await file.close();
  }
}
