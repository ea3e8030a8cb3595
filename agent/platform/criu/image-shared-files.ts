// Handles shared files in CRIU's images: regular files whose open file description stays on the home node
// (docs/design/shared-files.md). A dump records such a file like any other, by its path and offset.
import { constants } from 'node:fs';
import { join } from 'node:path';
import {
  bytesIn,
  changeEntries,
  changeField,
  changeImage,
  entriesOf,
  numberIn,
  pathIn,
  readImage,
  withFields,
} from './image-format';
import { fileIdOf } from './image-locks';
import { FILES, FILE_REG, HANDED_KEY_PREFIX, REG } from './image-root-opened';

/** The first descriptor of a shared file in the images. `id` is the file's channel. */
export interface SharedDescriptor {
  readonly id: number;
  readonly pid: number;
  readonly fd: number;
}

/** Returns the name under which CRIU inherits the real description of a shared file. */
export function sharedFileKey({ id }: Pick<SharedDescriptor, 'id'>): string {
  return `krg-shared-${id}`;
}

/**
 * Edits the shared files for a restore. On the home node, CRIU inherits the real descriptions. On a remote node,
 * CRIU opens the files with O_APPEND, for which homefs bypasses the page cache; krg-offsets clears the flag.
 */
export function prepareSharedFiles(
  directory: string,
  files: readonly SharedDescriptor[],
  isAtHome: boolean,
): void {
  if (files.length === 0) return;
  const byFileId = new Map(files.map((file) => [fileIdOf(directory, file), file]));
  const edit = (message: Buffer): Buffer => {
    const file = byFileId.get(numberIn(message, REG.id) ?? 0);
    // A locked description comes from the file server, together with its lock.
    if (file === undefined || pathIn(message, REG.name).startsWith(`/${HANDED_KEY_PREFIX}`)) return message;
    return isAtHome
      ? withFields(message, new Map([[REG.name, Buffer.from(`/${sharedFileKey(file)}`)]]))
      : withFields(message, new Map([[REG.flags, (numberIn(message, REG.flags) ?? 0) | constants.O_APPEND]]));
  };
  changeImage(directory, FILES, (image) =>
    changeEntries(image, (entry) => changeField(entry, FILE_REG, edit)),
  );
}

/** Returns the offset that a descriptor of a regular file had at the dump. Throws if the images lack the file. */
export function readDumpedOffset(directory: string, descriptor: SharedDescriptor): number {
  const id = fileIdOf(directory, descriptor);
  const file = entriesOf(readImage(join(directory, FILES)))
    .map(({ message }) => bytesIn(message, FILE_REG))
    .find((message) => message !== undefined && numberIn(message, REG.id) === id);
  if (file === undefined)
    throw new Error(`the images lack descriptor ${descriptor.fd} of process ${descriptor.pid}`);
  return numberIn(file, REG.pos) ?? 0;
}
