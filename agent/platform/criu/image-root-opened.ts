// Handles root-opened files in CRIU's images. CRIU restores a user's processes with that user's credentials,
// and so cannot reopen a file that only root may open. Root opens each such file instead, with the flags and
// offset from the images, and CRIU inherits the descriptor.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { ReopenedFile } from '../wire/control';
import type { FoundFile } from '../native/user-files';
import {
  changeEntries,
  changeField,
  changeImage,
  entriesOf,
  numberIn,
  pathIn,
  withFields,
  readImage,
} from './image-format';
import { NumberSet } from '../../../proto/number-set';
import { O_ACCMODE, O_PATH } from '../linux/open-flags';

export const FILES = 'files.img';
export const FILE_REG = 3; // file_entry of images/fdinfo.proto
export const REG = { id: 1, flags: 2, pos: 3, name: 6 } as const; // reg_file_entry of images/regfile.proto
/** Starts the name of each file that `redirectOpenFile` has redirected. */
export const HANDED_KEY_PREFIX = 'krg-handed-';
const REMAPS = 'remap-fpath.img'; // remap_file_path_entry
const REMAPPED_FILE = 1;
// Flags of a file that CRIU itself opened for the dump, such as the working directory. A file that the
// program opened always has O_LARGEFILE.
const OPENED_BY_CRIU = 0;

/** The bits of a mask that says what a descriptor permits. */
export const ACCESS = { read: 1, write: 2 } as const;

/**
 * Returns the `ACCESS` mask of a descriptor with these open(2) flags. An O_PATH descriptor permits nothing.
 */
export function accessOf(flags: number): number {
  const byMode = [ACCESS.read, ACCESS.write];
  return (flags & O_PATH) === 0 ? (byMode[flags & O_ACCMODE] ?? ACCESS.read | ACCESS.write) : 0;
}

/**
 * A file that a process has open although its user may not open the file, such as a log. Root originally
 * opened the file for the process, and must do so again at restore.
 */
export interface RootOpenedFile extends Pick<FoundFile, 'dev' | 'sizeBytes'> {
  /** Covers the inode, its generation, the owner and the mode. */
  readonly uniqueId: string;
  readonly path: string;
  /** How the process uses the file: a `FileUse` value from agent/migration/preflight/. */
  readonly use: string;
  /** The `ACCESS` that the process had, according to the kernel. Root opens the file with no more. */
  readonly access: number;
}

/** One open file description of a root-opened file, which CRIU inherits at restore. */
export interface InheritedFile extends RootOpenedFile {
  /** The name under which CRIU inherits the descriptor. */
  readonly key: string;
  readonly flags: number;
  readonly offset: number;
  /** The file is a directory that the process only uses as its working directory. */
  readonly isWorkingDirectory: boolean;
}

/**
 * Makes CRIU inherit the open file with the given ID in files.img, instead of opening the recorded path.
 * `from` specifies the file that root opens in its place (native/migration/common/root-opened-file.h).
 *
 * @returns undefined if files.img has no such ID
 */
export function redirectOpenFile(
  directory: string,
  id: number,
  from: Pick<InheritedFile, 'dev' | 'uniqueId' | 'path'>,
): InheritedFile | undefined {
  const key = `${HANDED_KEY_PREFIX}${id}`;
  let inherited: InheritedFile | undefined;
  changeImage(directory, FILES, (image) =>
    changeEntries(image, (entry) =>
      changeField(entry, FILE_REG, (message) => {
        if (numberIn(message, REG.id) !== id) return message;
        const [flags, offset] = [numberIn(message, REG.flags) ?? 0, numberIn(message, REG.pos) ?? 0];
        const placeholders = {
          use: 'read',
          access: 0,
          sizeBytes: 0,
          isWorkingDirectory: false,
        };
        inherited = { ...placeholders, ...from, key, flags, offset };
        return withFields(message, new Map([[REG.name, Buffer.from(`/${key}`)]]));
      }),
    ),
  );
  return inherited;
}

/**
 * Renames the root-opened files in files.img to the keys under which CRIU inherits their descriptors.
 *
 * @returns the open files that root must provide
 */
export function prepareInheritedFiles(
  directory: string,
  rootOpened: readonly RootOpenedFile[],
): InheritedFile[] {
  if (rootOpened.length === 0) return [];
  const remaps = join(directory, REMAPS);
  const renamed = existsSync(remaps)
    ? entriesOf(readImage(remaps)).map(({ message }) => numberIn(message, REMAPPED_FILE) ?? 0)
    : [];
  const inherited: InheritedFile[] = [];
  changeImage(directory, FILES, (image) =>
    withInheritedFiles(image, rootOpened, new NumberSet(renamed), inherited),
  );
  return inherited;
}

/**
 * Returns files.img with the root-opened files renamed to their inherit keys, and appends those files to
 * `inherited`. Skips the file IDs in `removed`: those files were deleted, and their old paths may now name
 * other files.
 */
export function withInheritedFiles(
  image: Buffer,
  rootOpened: readonly RootOpenedFile[],
  removed: Pick<NumberSet, 'has'>,
  inherited: InheritedFile[],
): Buffer {
  const byPath = new Map(rootOpened.map((file) => [file.path, file]));
  return changeEntries(image, (entry) =>
    changeField(entry, FILE_REG, (message) => {
      const file = byPath.get(pathIn(message, REG.name));
      const id = numberIn(message, REG.id) ?? 0;
      const flags = numberIn(message, REG.flags) ?? 0;
      if (file === undefined || removed.has(id)) return message;
      // Root must not open a descriptor of the working directory that is in transit in a socket, because the
      // preflight check did not verify that descriptor.
      if (file.use === 'cwd' && flags !== OPENED_BY_CRIU) return message;
      const key = `krg-entrusted-${id}`;
      const isWorkingDirectory = flags === OPENED_BY_CRIU && file.use !== 'mapped';
      const openFlags = isWorkingDirectory ? O_PATH : flags;
      // A user's CRIU may have written the flags. CRIU then fails to open the file with the user's
      // credentials.
      if ((accessOf(openFlags) & ~file.access) !== 0) return message;
      inherited.push({
        ...file,
        key,
        flags: openFlags,
        offset: numberIn(message, REG.pos) ?? 0,
        isWorkingDirectory,
      });
      return withFields(message, new Map([[REG.name, Buffer.from(`/${key}`)]]));
    }),
  );
}

const FIRST_DESCRIPTOR = 300; // above the descriptors of relayed pipes, sockets and terminals

/**
 * Returns the `inherit_fd` entries for CRIU's restore request, with descriptors numbered from
 * `FIRST_DESCRIPTOR`.
 */
export function inheritFdEntries(
  files: readonly InheritedFile[],
): { readonly fd: number; readonly kind: string; readonly key: string }[] {
  return files.map(({ key }, index) => ({ fd: FIRST_DESCRIPTOR + index, kind: 'file', key }));
}

/**
 * Describes the files for a native helper that opens them as root, under the descriptor numbers of
 * `inheritFdEntries`, and returns which descriptor is the working directory.
 */
export function describeRootOpened(files: readonly InheritedFile[]): {
  rootOpened: ReopenedFile[];
  directoryFd: number | undefined;
} {
  const directory = files.findIndex(({ isWorkingDirectory }) => isWorkingDirectory);
  return {
    rootOpened: files.map(({ flags, offset, dev, uniqueId, path }, index) => ({
      fd: FIRST_DESCRIPTOR + index,
      ...{ flags, offset, dev, uniqueId, path },
    })),
    directoryFd: directory < 0 ? undefined : FIRST_DESCRIPTOR + directory,
  };
}
