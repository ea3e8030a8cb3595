// Open files in images that CRIU is handed as descriptors, since it has the rights of a user who may not open them:
// root opens them, each as the images say it was open.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { FoundFile } from '../native/user-files';
import { textOf } from '../../../proto/byte-text';
import {
  bytesIn,
  changeEntries,
  changeField,
  changeImage,
  entriesOf,
  numberIn,
  withFields,
  readImage,
} from './image-format';

const FILES = 'files.img';
const FILE_REG = 3; // file_entry of images/fdinfo.proto
const REG = { id: 1, flags: 2, pos: 3, name: 6 } as const; // reg_file_entry of images/regfile.proto
const REMAPS = 'remap-fpath.img'; // remap_file_path_entry
const REMAPPED_FILE = 1;
const OPENED_BY_CRIU = 0; // what a program has opened has O_LARGEFILE
const O_PATH = 0o10000000;

/**
 * A file that a program has open and its user may not open, such as a log: root has opened it for the program, and
 * has to again.
 */
export interface RootOpenedFile extends Pick<
  FoundFile,
  'dev' | 'inode' | 'mode' | 'uid' | 'gid' | 'sizeBytes'
> {
  readonly path: string;
  /** FileUse of agent/migration/preflight/. */
  readonly use: string;
}

/** The same as one open file. */
export interface InheritedFile extends RootOpenedFile {
  /** CRIU's name for it: what restore inherits. */
  readonly key: string;
  readonly flags: number;
  readonly offset: number;
  /** It is only gone to. */
  readonly isWorkingDirectory: boolean;
}

/**
 * Has an open file of the images come from what is opened as `from` (native/lib/root-opened-file.h). Undefined: it is
 * not there.
 */
export function redirectOpenFile(
  directory: string,
  id: number,
  from: Pick<InheritedFile, 'dev' | 'inode' | 'path'>,
): InheritedFile | undefined {
  const key = `krg-handed-${id}`;
  let inherited: InheritedFile | undefined;
  changeImage(directory, FILES, (image) =>
    changeEntries(image, (entry) =>
      changeField(entry, FILE_REG, (message) => {
        if (numberIn(message, REG.id) !== id) return message;
        const [flags, offset] = [numberIn(message, REG.flags) ?? 0, numberIn(message, REG.pos) ?? 0];
        const placeholders = {
          use: 'read',
          mode: 0,
          uid: 0,
          gid: 0,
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

/** Gives these files names in the images by which CRIU finds what it is handed. */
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
    withInheritedFiles(image, rootOpened, new Set(renamed), inherited),
  );
  return inherited;
}

/**
 * The same on the bytes of files.img; adds them to `handed`. `removed`: numbers of files that are not there under
 * their names any more; others may be by now.
 */
export function withInheritedFiles(
  image: Buffer,
  rootOpened: readonly RootOpenedFile[],
  removed: ReadonlySet<number>,
  inherited: InheritedFile[],
): Buffer {
  const byPath = new Map(rootOpened.map((file) => [file.path, file]));
  return changeEntries(image, (entry) =>
    changeField(entry, FILE_REG, (message) => {
      const file = byPath.get(textOf(bytesIn(message, REG.name) ?? Buffer.alloc(0)));
      const id = numberIn(message, REG.id) ?? 0;
      const flags = numberIn(message, REG.flags) ?? 0;
      if (file === undefined || removed.has(id)) return message;
      if (file.use === 'cwd' && flags !== OPENED_BY_CRIU) return message; // on its way in a socket: not compared
      const key = `krg-entrusted-${id}`;
      const isWorkingDirectory = flags === OPENED_BY_CRIU && file.use !== 'mapped';
      inherited.push({
        ...file,
        key,
        flags: isWorkingDirectory ? O_PATH : flags,
        offset: numberIn(message, REG.pos) ?? 0,
        isWorkingDirectory,
      });
      return withFields(message, new Map([[REG.name, Buffer.from(`/${key}`)]]));
    }),
  );
}

const FIRST_DESCRIPTOR = 300; // above those of channels

/** What CRIU is told to inherit for them. */
export function inheritFdEntries(
  files: readonly InheritedFile[],
): { readonly fd: number; readonly kind: string; readonly key: string }[] {
  return files.map(({ key }, index) => ({ fd: FIRST_DESCRIPTOR + index, kind: 'file', key }));
}

/**
 * How root opens them under these numbers: arguments of native/lib/root-opened-file.h, and which one is the working
 * directory.
 */
export function rootOpenArguments(files: readonly InheritedFile[]): string[] {
  const directory = files.findIndex(({ isWorkingDirectory }) => isWorkingDirectory);
  return [
    ...files.map(
      ({ flags, offset, dev, inode, path }, index) =>
        `root-opened=${FIRST_DESCRIPTOR + index}:${flags.toString(8)}:${offset}:${dev}:${inode}:${path}`,
    ),
    ...(directory < 0 ? [] : [`directory=${FIRST_DESCRIPTOR + directory}`]),
  ];
}
