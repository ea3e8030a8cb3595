// Reads and edits the terminals and regular files in CRIU's images. The agent reads the facts that it needs
// for migrations and checkpoints, and removes or replaces values that are valid only on the node where the
// dump was made.
import { constants, existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { bytesOf } from '../../../proto/byte-text';
import { type WindowSize } from '../wire/control';
import { NumberMap, NumberSet } from '../../../proto/number-set';
import {
  bytesIn,
  changeEntries,
  changeField,
  changeImage,
  eachEntry,
  entriesOf,
  MAX_LISTED_ITEMS,
  numberIn,
  pathIn,
  withFields,
  readImage,
} from './image-format';
import { O_ACCMODE } from '../linux/open-flags';

const TTY_INFO = 'tty-info.img';
const FILES = 'files.img';
const FILE_REG = 3; // file_entry of images/fdinfo.proto
const REG_ID = 1;
const REG_FLAGS = 2; // reg_file_entry of images/regfile.proto
const REG_POSITION = 3;
const REG_NAME = 6;
const REG_SIZE = 8;
const REG_EXTERNAL = 9;
const REG_MODE = 10;
const FILE_UNIX_SOCKET = 16;
const SOCKET = { name: 11, directory: 14, isDeleted: 15 } as const; // unix_sk_entry of images/sk-unix.proto
const REMAPS = 'remap-fpath.img'; // lists the deleted open files
const REMAPPED = 1;
const O_RDWR = 2;
const O_APPEND = 0o2000;
const FIELD_SID = 6; // tty_info_entry of CRIU's images/tty.proto
const FIELD_PGRP = 7;
const FIELD_WINSIZE = 11; // fields 1 to 4: ws_row, ws_col, ws_xpixel, ws_ypixel
const FIELD_PTY = 12; // field 1: the pty index
const FIELD_UID = 14;
const FIELD_GID = 15;

/**
 * Clears the session of each terminal whose session leader is not in `pids`. Such a leader is outside the
 * process tree: the user's shell, or the shim that was the tree's parent on a remote node. CRIU would fail to
 * find the leader among the restored processes. For a terminal without a session, CRIU uses the session of
 * the new parent.
 */
export function clearForeignSessions(directory: string, pids: readonly number[]): void {
  changeImage(directory, TTY_INFO, (image) => withoutForeignSessions(image, new Set(pids)));
}

/**
 * Returns tty-info.img with the session and process group cleared for each terminal whose session leader is
 * not in `pids`.
 */
export function withoutForeignSessions(image: Buffer, pids: ReadonlySet<number>): Buffer {
  const cleared = new Map([
    [FIELD_SID, 0],
    [FIELD_PGRP, 0],
  ]);
  return changeEntries(image, (terminal) =>
    pids.has(numberIn(terminal, FIELD_SID) ?? 0) ? terminal : withFields(terminal, cleared),
  );
}

/**
 * Removes the recorded owners of terminals. An unprivileged CRIU cannot give a terminal to another user, and
 * the terminals that CRIU receives already belong to its user.
 */
export function clearTerminalOwners(directory: string): void {
  const cleared = new Map([
    [FIELD_UID, undefined],
    [FIELD_GID, undefined],
  ]);
  changeImage(directory, TTY_INFO, (image) =>
    changeEntries(image, (terminal) => withFields(terminal, cleared)),
  );
}

/** Returns the window sizes of the dumped pseudo-terminals, by pty index. */
export function terminalSizes(directory: string): NumberMap<WindowSize> {
  const file = join(directory, TTY_INFO);
  return existsSync(file) ? sizesOfTerminals(readImage(file)) : new NumberMap([]);
}

/** Extracts the window sizes from the contents of tty-info.img. A terminal that was hung up has no size. */
export function sizesOfTerminals(image: Buffer): NumberMap<WindowSize> {
  const sizes = entriesOf(image).flatMap(({ message }): [number, WindowSize][] => {
    const [pty, size] = [bytesIn(message, FIELD_PTY), bytesIn(message, FIELD_WINSIZE)];
    if (pty === undefined || size === undefined) return [];
    const [rows = 0, columns = 0, xPixels = 0, yPixels = 0] = [1, 2, 3, 4].map((field) =>
      numberIn(size, field),
    );
    return [[numberIn(pty, 1) ?? 0, { rows, columns, xPixels, yPixels }]];
  });
  return new NumberMap(sizes);
}

/** Maps the path of each file that is open for appending to the offset at which the last write ended. */
export function appendedFiles(directory: string): Map<string, number> {
  return appendedEnds(readImage(join(directory, FILES)));
}

/**
 * Extracts the paths and end offsets of the files that are open for appending from the contents of files.img.
 */
export function appendedEnds(image: Buffer): Map<string, number> {
  const ends = new Map<string, number>();
  for (const { message } of entriesOf(image)) {
    const file = bytesIn(message, FILE_REG);
    if (file === undefined || !isAppendMode(numberIn(file, REG_FLAGS) ?? 0)) continue;
    const path = pathIn(file, REG_NAME);
    if (!path.startsWith('/')) continue; // names of digits could collide in the map; see number-set.ts
    ends.set(path, Math.max(ends.get(path) ?? 0, numberIn(file, REG_POSITION) ?? 0));
  }
  return ends;
}

/** Makes CRIU add O_APPEND to the write-only descriptions of the files in `paths`. */
export function forceAppendMode(directory: string, paths: ReadonlySet<string>): void {
  if (paths.size === 0) return;
  const change = (file: Buffer): Buffer => {
    const flags = numberIn(file, REG_FLAGS) ?? 0;
    const isWanted = isWriteOnly(flags) && paths.has(pathIn(file, REG_NAME));
    return isWanted ? withFields(file, new Map([[REG_FLAGS, flags | O_APPEND]])) : file;
  };
  changeImage(directory, FILES, (image) =>
    changeEntries(image, (entry) => changeField(entry, FILE_REG, change)),
  );
}

/** Whether the access mode of the open flags is O_WRONLY. */
export function isWriteOnly(flags: number): boolean {
  return (flags & O_ACCMODE) === constants.O_WRONLY;
}

/** Whether the open flags include both write access and O_APPEND. */
export function isAppendMode(flags: number): boolean {
  return (flags & O_APPEND) !== 0 && (flags & O_ACCMODE) !== 0;
}

/** A file that is open for writing. */
export interface WrittenFile {
  readonly path: string;
  readonly mode: number;
  /** An estimate of the file's size: the largest offset of the listed descriptors. */
  readonly sizeBytes: number;
}

/** Lists the files that are open for writing, without duplicates. Deleted files are excluded. */
export function writtenFiles(directory: string): WrittenFile[] {
  return filesOpenFor(directory, (flags) => (flags & O_ACCMODE) !== 0);
}

/**
 * Lists the files that are open read-write without O_APPEND. In those files, a program can read back data
 * that it has overwritten.
 */
export function readWriteFiles(directory: string): WrittenFile[] {
  return filesOpenFor(directory, (flags) => (flags & O_ACCMODE) === O_RDWR && !isAppendMode(flags));
}

/**
 * Lists the paths that a restore looks up: open and mapped files, working directories, and the directories of bound
 * Unix sockets. Deleted files are excluded.
 */
export function reopenedPaths(directory: string): string[] {
  const unlinkedIds = readUnlinkedIds(directory);
  const paths = new Set<string>();
  for (const { message } of eachEntry(readImage(join(directory, FILES)))) {
    const file = bytesIn(message, FILE_REG);
    if (file !== undefined && unlinkedIds.has(numberIn(file, REG_ID))) continue;
    const path = file === undefined ? socketDirectoryOf(message) : pathIn(file, REG_NAME);
    if (path.startsWith('/') && paths.add(path).size > MAX_LISTED_ITEMS)
      throw new Error(`a CRIU image has more than ${MAX_LISTED_ITEMS} files`);
  }
  return [...paths];
}

// Returns '' unless the entry is a Unix socket with a name in the file system.
function socketDirectoryOf(entry: Buffer): string {
  const socket = bytesIn(entry, FILE_UNIX_SOCKET);
  if (socket === undefined || numberIn(socket, SOCKET.isDeleted) === 1) return '';
  const [name = ''] = pathIn(socket, SOCKET.name).split('\0');
  return name === '' ? '' : dirname(join(pathIn(socket, SOCKET.directory), name));
}

function readUnlinkedIds(directory: string): NumberSet {
  const remaps = join(directory, REMAPS);
  return new NumberSet(
    existsSync(remaps)
      ? Array.from(eachEntry(readImage(remaps)), ({ message }) => numberIn(message, REMAPPED))
      : [],
  );
}

function filesOpenFor(directory: string, matches: (flags: number) => boolean): WrittenFile[] {
  const unlinkedIds = readUnlinkedIds(directory);
  const found = new Map<string, WrittenFile>();
  for (const { message } of eachEntry(readImage(join(directory, FILES)))) {
    const file = bytesIn(message, FILE_REG);
    const written =
      file === undefined || unlinkedIds.has(numberIn(file, REG_ID)) ? undefined : asWritten(file, matches);
    if (written === undefined) continue;
    const sizeBytes = Math.max(found.get(written.path)?.sizeBytes ?? 0, written.sizeBytes);
    found.set(written.path, { ...written, sizeBytes });
    if (found.size > MAX_LISTED_ITEMS)
      throw new Error(`a CRIU image has more than ${MAX_LISTED_ITEMS} files`);
  }
  return [...found.values()];
}

function asWritten(file: Buffer, matches: (flags: number) => boolean): WrittenFile | undefined {
  const path = pathIn(file, REG_NAME);
  const isWritten = matches(numberIn(file, REG_FLAGS) ?? 0) && path.startsWith('/');
  return isWritten
    ? { path, mode: numberIn(file, REG_MODE) ?? 0, sizeBytes: numberIn(file, REG_POSITION) ?? 0 }
    : undefined;
}

/**
 * Makes CRIU reopen files by path although they were dumped as external. `paths` maps each external key to
 * the file's path.
 */
export function nameExternalFiles(directory: string, paths: ReadonlyMap<string, string>): void {
  if (paths.size > 0) changeImage(directory, FILES, (image) => withNamedFiles(image, paths));
}

/**
 * Returns files.img with each external key in `paths` replaced by its path, and with the file's external flag
 * removed.
 */
export function withNamedFiles(image: Buffer, paths: ReadonlyMap<string, string>): Buffer {
  return changeEntries(image, (entry) =>
    changeField(entry, FILE_REG, (file) => {
      const path = paths.get(pathIn(file, REG_NAME));
      if (path === undefined) return file;
      return withFields(
        file,
        new Map<number, Buffer | undefined>([
          [REG_NAME, bytesOf(path)],
          [REG_EXTERNAL, undefined],
        ]),
      );
    }),
  );
}

/**
 * Disables CRIU's file size check for writable files, because other processes may write to those files too.
 * Read-only and executed files must keep their size, unless the restore opens the very same files as the dump
 * (`areSameFiles`).
 */
export function clearFileSizes(directory: string, areSameFiles: boolean): void {
  changeImage(directory, FILES, (image) => withoutSizes(image, areSameFiles));
}

/**
 * Returns files.img without the recorded sizes of writable files, or without any sizes if `areSameFiles` is
 * true.
 */
export function withoutSizes(image: Buffer, areSameFiles: boolean): Buffer {
  return changeEntries(image, (entry) =>
    changeField(entry, FILE_REG, (file) =>
      !areSameFiles && ((numberIn(file, REG_FLAGS) ?? 0) & O_ACCMODE) === 0
        ? file
        : withFields(file, new Map([[REG_SIZE, undefined]])),
    ),
  );
}
