// Edits the pipes and FIFOs in CRIU's images before a restore. A pipe that leads outside the migrating
// process tree is a "channel". The shim, which is the tree's parent on the target node, replaces each channel
// with a local pipe and relays the data. CRIU inherits the replacements by name, so the images must use the
// names that the shim provides.
import { constants } from 'node:fs';
import type { ChannelPlan } from '../native/channel';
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
} from './image-format';
import { NumberSet } from '../../../proto/number-set';

const FILES = 'files.img';
const FILE_REG = 3; // file_entry of images/fdinfo.proto
const FILE_FIFO = 17;
const FILE_PIPE = 18;
const PIPE_ID = 2; // pipe_entry of images/pipe.proto
const PIPE_FLAGS = 3;
const REG_ID = 1; // reg_file_entry of images/regfile.proto
const REG_FLAGS = 2;
const REG_POS = 3;
const REG_NAME = 6;
const REG_SIZE = 8;
const REG_MODE = 10;
const FIFO_PIPE_ID = 2; // fifo_entry of images/fifo.proto
const FIFO_REG_ID = 3;
const FIFO_DATA = 'fifo-data.img';
const DATA_PIPE_ID = 1; // pipe_data_entry of images/pipe-data.proto; DATA_BYTES raw bytes follow each entry
const DATA_BYTES = 2;
const O_WRONLY = 1;
const O_RDWR = 2;
const NO_POSITION = 0xffff_ffff_ffff_ffffn;

// CRIU reopens an inherited descriptor through a symbolic link, so O_NOFOLLOW must be cleared.
const { O_NOFOLLOW } = constants;
// This flag has no effect on a pipe. krg uses it to mark a pipe that native/migration/preload/read-write-pipes.c must
// reopen for both reading and writing.
const READ_WRITE_MARKER = constants.O_NOATIME;

type Channel = Pick<ChannelPlan, 'kind' | 'key' | 'restoreKey'>;

/**
 * Marks the unnamed pipes that are open for both reading and writing, and prepares the pipes that the shim
 * replaces:
 * - A write end gets the name under which CRIU inherits that end.
 * - A FIFO becomes an unnamed pipe, so its recorded size, mode and position are dropped. The same applies to
 *   a regular file that is relayed as a stream.
 * - The buffered data of a FIFO is dropped from the images, because the data stays in the original FIFO.
 */
export function renamePipes(directory: string, channels: readonly Channel[]): void {
  // A FIFO that is open for both reading and writing is replaced by a socket. A socket has no pipe size, so
  // its entry in fifo-data.img is removed entirely.
  const sockets = channels.filter(({ kind, key }) => kind === 'sock' && key.startsWith('file['));
  const pipes = [...channels.filter(({ kind }) => kind === 'pipe'), ...sockets];
  if (pipes.length === 0) return;
  let emptiedPipes = new NumberSet([]);
  let removedPipes = new NumberSet([]);
  changeImage(directory, FILES, (image) => {
    emptiedPipes = namedPipes(image, new Set(pipes.map(({ key }) => key)));
    removedPipes = namedPipes(image, new Set(sockets.map(({ key }) => key)));
    return withRenamedPipes(image, pipes);
  });
  if (emptiedPipes.size > 0)
    changeImage(directory, FIFO_DATA, (image) => withoutContents(image, emptiedPipes, removedPipes));
}

/** Returns CRIU's pipe IDs of the FIFOs in files.img whose names are in `keys`. */
export function namedPipes(image: Buffer, keys: ReadonlySet<string>): NumberSet {
  const messages = entriesOf(image).map((entry) => entry.message);
  const files = new NumberSet(
    messages
      .map((message) => bytesIn(message, FILE_REG))
      .filter((file) => file !== undefined && keys.has(nameOf(file)))
      .map((file) => numberIn(file ?? Buffer.alloc(0), REG_ID)),
  );
  const pipes = messages
    .map((message) => bytesIn(message, FILE_FIFO))
    .filter((pipe) => pipe !== undefined && files.has(numberIn(pipe, FIFO_REG_ID)));
  return new NumberSet(pipes.map((pipe) => numberIn(pipe ?? Buffer.alloc(0), FIFO_PIPE_ID) ?? 0));
}

function nameOf(file: Buffer): string {
  return pathIn(file, REG_NAME);
}

/**
 * Returns files.img with the restore-time names for the ends of the given pipes, and with `READ_WRITE_MARKER`
 * set on read-write pipes.
 */
export function withRenamedPipes(image: Buffer, pipes: readonly Channel[]): Buffer {
  const channelKeys = new Set(pipes.map((channel) => channel.key));
  const writers = new Map(
    pipes
      .filter((channel) => channel.restoreKey !== channel.key)
      .map((channel) => [channel.key, channel.restoreKey]),
  );
  return changeEntries(image, (entry) =>
    changeField(
      changeField(entry, FILE_PIPE, (pipe) => renamedPipe(pipe, writers)),
      FILE_REG,
      (file) => (channelKeys.has(nameOf(file)) ? renamedFifo(file, writers) : file),
    ),
  );
}

function isWriteOnly(flags: number | undefined): boolean {
  return ((flags ?? 0) & O_WRONLY) !== 0;
}

// For a file that was open for both reading and writing, only the output is relayed. The descriptor becomes
// write-only, so that a read fails instead of returning the process's own output.
function streamFlags(flags: number): number {
  const isReadWrite = (flags & O_RDWR) !== 0;
  return (flags & ~O_NOFOLLOW & ~(isReadWrite ? O_RDWR : 0)) | (isReadWrite ? O_WRONLY : 0);
}

function renamedPipe(pipe: Buffer, writers: ReadonlyMap<string, string>): Buffer {
  const flags = numberIn(pipe, PIPE_FLAGS) ?? 0;
  const marked = (flags & O_RDWR) === 0 ? flags & ~READ_WRITE_MARKER : flags | READ_WRITE_MARKER;
  if (marked !== flags) return withFields(pipe, new Map([[PIPE_FLAGS, marked]]));
  const name = writers.get(`pipe:[${numberIn(pipe, PIPE_ID) ?? 0}]`);
  if (name === undefined || !isWriteOnly(flags)) return pipe;
  return withFields(pipe, new Map([[PIPE_ID, Number(/\d+/.exec(name)?.[0])]]));
}

function renamedFifo(file: Buffer, writers: ReadonlyMap<string, string>): Buffer {
  const name = nameOf(file);
  const renamed = isWriteOnly(numberIn(file, REG_FLAGS)) ? (writers.get(name) ?? name) : name;
  return withFields(
    file,
    new Map<number, Buffer | number | bigint | undefined>([
      [REG_NAME, Buffer.from(renamed)],
      [REG_FLAGS, streamFlags(numberIn(file, REG_FLAGS) ?? 0)],
      [REG_POS, NO_POSITION],
      [REG_SIZE, undefined],
      [REG_MODE, undefined],
    ]),
  );
}

/** Returns fifo-data.img without the buffered data of `pipes`, and without any entry for `removedPipes`. */
export function withoutContents(image: Buffer, pipes: NumberSet, removedPipes = new NumberSet([])): Buffer {
  const entries = entriesOf(image, (message) => numberIn(message, DATA_BYTES) ?? 0);
  const retained = entries.filter(({ message }) => !removedPipes.has(numberIn(message, DATA_PIPE_ID) ?? 0));
  return imageOf(
    image,
    retained.map(({ message, raw }) =>
      pipes.has(numberIn(message, DATA_PIPE_ID) ?? 0)
        ? { message: withFields(message, new Map([[DATA_BYTES, 0]])), raw: Buffer.alloc(0) }
        : { message, raw },
    ),
  );
}
