// What CRIU's images say of terminals, locks and files: read where the agent must know it,
// changed where it names things of the node the images came from.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { bytesOf, textOf } from '../../../proto/byte-text';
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
const REMAPS = 'remap-fpath.img'; // of files that had no name any more
const REMAPPED = 1;
const O_ACCMODE = 3;
const O_RDWR = 2;
const O_APPEND = 0o2000;
const FIELD_SID = 6; // tty_info_entry of CRIU's images/tty.proto
const FIELD_PGRP = 7;
const FIELD_WINSIZE = 11; // ws_row, ws_col, ws_xpixel, ws_ypixel: 1 to 4
const FIELD_PTY = 12; // index: 1
const FIELD_UID = 14;
const FIELD_GID = 15;

/**
 * A terminal's session belongs to its leader. When that is no member (the shell that started the unit, or the
 * shim), CRIU would look for it among the restored tasks and give up; without a session it takes the one the
 * shim is in.
 */
export function clearForeignSessions(directory: string, pids: readonly number[]): void {
  changeImage(directory, TTY_INFO, (image) => withoutForeignSessions(image, new Set(pids)));
}

/** The same on the bytes of the image. */
export function withoutForeignSessions(image: Buffer, pids: ReadonlySet<number>): Buffer {
  const cleared = new Map([
    [FIELD_SID, 0],
    [FIELD_PGRP, 0],
  ]);
  return changeEntries(image, (terminal) =>
    pids.has(numberIn(terminal, FIELD_SID) ?? 0) ? terminal : withFields(terminal, cleared),
  );
}

/** Whose terminals were: a user's CRIU cannot give them to others, and those that it gets are his. */
export function clearTerminalOwners(directory: string): void {
  const cleared = new Map([
    [FIELD_UID, undefined],
    [FIELD_GID, undefined],
  ]);
  changeImage(directory, TTY_INFO, (image) =>
    changeEntries(image, (terminal) => withFields(terminal, cleared)),
  );
}

/** Sizes of the unit's own terminals, by index: "rows:cols:xpixel:ypixel". */
export function terminalSizes(directory: string): Map<number, string> {
  const file = join(directory, TTY_INFO);
  return existsSync(file) ? sizesOfTerminals(readImage(file)) : new Map<number, string>();
}

/** The same on the bytes of the image. A terminal that was hung up has none. */
export function sizesOfTerminals(image: Buffer): Map<number, string> {
  const sizes = entriesOf(image).flatMap(({ message }): [number, string][] => {
    const [pty, size] = [bytesIn(message, FIELD_PTY), bytesIn(message, FIELD_WINSIZE)];
    return pty === undefined || size === undefined
      ? []
      : [[numberIn(pty, 1) ?? 0, [1, 2, 3, 4].map((field) => numberIn(size, field) ?? 0).join(':')]];
  });
  return new Map(sizes);
}

/** Files that are appended to, and where the last write to each has ended. */
export function appendedFiles(directory: string): Map<string, number> {
  return appendedEnds(readImage(join(directory, FILES)));
}

/** The same on the bytes of the image. */
export function appendedEnds(image: Buffer): Map<string, number> {
  const ends = new Map<string, number>();
  for (const { message } of entriesOf(image)) {
    const file = bytesIn(message, FILE_REG);
    if (file === undefined || !isAppendMode(numberIn(file, REG_FLAGS) ?? 0)) continue;
    const path = textOf(bytesIn(file, REG_NAME) ?? Buffer.alloc(0));
    ends.set(path, Math.max(ends.get(path) ?? 0, numberIn(file, REG_POSITION) ?? 0));
  }
  return ends;
}

/** Whether a file is open to be appended to. */
export function isAppendMode(flags: number): boolean {
  return (flags & O_APPEND) !== 0 && (flags & O_ACCMODE) !== 0;
}

/** A file that is open to write to. */
export interface WrittenFile {
  readonly path: string;
  readonly mode: number;
  /** It was at least so long. */
  readonly sizeBytes: number;
}

/** All that have a name, each once. */
export function writtenFiles(directory: string): WrittenFile[] {
  return filesOpenFor(directory, (flags) => (flags & O_ACCMODE) !== 0);
}

/** Those of them in which it can read what it has written over. */
export function readWriteFiles(directory: string): WrittenFile[] {
  return filesOpenFor(directory, (flags) => (flags & O_ACCMODE) === O_RDWR && !isAppendMode(flags));
}

function filesOpenFor(directory: string, matches: (flags: number) => boolean): WrittenFile[] {
  const remaps = join(directory, REMAPS);
  const unlinkedIds = existsSync(remaps)
    ? entriesOf(readImage(remaps)).map(({ message }) => numberIn(message, REMAPPED))
    : [];
  const found = new Map<string, WrittenFile>();
  for (const { message } of entriesOf(readImage(join(directory, FILES)))) {
    const file = bytesIn(message, FILE_REG);
    const written =
      file === undefined || unlinkedIds.includes(numberIn(file, REG_ID))
        ? undefined
        : asWritten(file, matches);
    if (written === undefined) continue;
    const sizeBytes = Math.max(found.get(written.path)?.sizeBytes ?? 0, written.sizeBytes);
    found.set(written.path, { ...written, sizeBytes });
  }
  return [...found.values()];
}

function asWritten(file: Buffer, matches: (flags: number) => boolean): WrittenFile | undefined {
  const path = textOf(bytesIn(file, REG_NAME) ?? Buffer.alloc(0));
  const isWritten = matches(numberIn(file, REG_FLAGS) ?? 0) && path.startsWith('/');
  return isWritten
    ? { path, mode: numberIn(file, REG_MODE) ?? 0, sizeBytes: numberIn(file, REG_POSITION) ?? 0 }
    : undefined;
}

/** Files that CRIU was told to leave to others are opened by these paths after all. */
export function nameExternalFiles(directory: string, paths: ReadonlyMap<string, string>): void {
  if (paths.size > 0) changeImage(directory, FILES, (image) => withNamedFiles(image, paths));
}

/** The same on the bytes of the image. */
export function withNamedFiles(image: Buffer, paths: ReadonlyMap<string, string>): Buffer {
  return changeEntries(image, (entry) =>
    changeField(entry, FILE_REG, (file) => {
      const path = paths.get(textOf(bytesIn(file, REG_NAME) ?? Buffer.alloc(0)));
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
 * Files that a program writes others may write as well: CRIU is not to insist on their sizes. What it only reads, or
 * runs, has to be as it was, unless it is the very file there (`areSame`).
 */
export function clearFileSizes(directory: string, areSameFiles: boolean): void {
  changeImage(directory, FILES, (image) => withoutSizes(image, areSameFiles));
}

/** The same on the bytes of the image. */
export function withoutSizes(image: Buffer, areSameFiles: boolean): Buffer {
  return changeEntries(image, (entry) =>
    changeField(entry, FILE_REG, (file) =>
      !areSameFiles && ((numberIn(file, REG_FLAGS) ?? 0) & O_ACCMODE) === 0
        ? file
        : withFields(file, new Map([[REG_SIZE, undefined]])),
    ),
  );
}
