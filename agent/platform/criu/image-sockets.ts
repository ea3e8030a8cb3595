// Reads and edits the Unix sockets in CRIU's images (sk-unix.proto and sk-opts.proto in CRIU's images/).
// Extracts the socket options, which CRIU does not apply to an inherited descriptor, and removes names and
// peers that CRIU must not act on at restore.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { refusal, type Refusal } from '../../../proto/errors';
import type { ChannelSocket, RawSocketOption } from '../wire/control';
import {
  bytesIn,
  changeEntries,
  changeField,
  changeImage,
  eachEntry,
  numberIn,
  pathIn,
  withFields,
  readImage,
} from './image-format';

type SocketSettings = Omit<ChannelSocket, 'channel'>;

const UNIX_SOCKET = 16; // field of file_entry
const INODE = 2;
const TYPE = 3;
const STATE = 4;
const FLAGS = 5;
const PEER = 8;
const OPTIONS = 10;
const NAME = 11;
const SHUTDOWN = 12;
const SEND_SHUTDOWN = 2;
const IS_DELETED = 15;
const DATAGRAM = 2;
const ESTABLISHED = 1;
const UNCONNECTED = 7; // TCP_CLOSE

/** Maps fields of sk_opts_entry to the corresponding socket(7) option numbers on x86-64. */
const FLAGS_AND_COUNTS: ReadonlyMap<number, number> = new Map([
  [7, 2], // SO_REUSEADDR
  [9, 18], // SO_RCVLOWAT
  [11, 16], // SO_PASSCRED
  [12, 34], // SO_PASSSEC
  [18, 6], // SO_BROADCAST
  [19, 9], // SO_KEEPALIVE
]);
const SEND_BUFFER = { field: 1, option: 7, lock: 1 };
const RECEIVE_BUFFER = { field: 2, option: 8, lock: 2 };
const BUFFER_LOCKS = 25; // bit mask of the buffer sizes that the program set
const SEND_TIMEOUT = { field: 3, option: 21 };
const RECEIVE_TIMEOUT = { field: 5, option: 20 };

/**
 * Clears the names of accepted sockets. An accepted socket has the name of the listening socket. CRIU does
 * not bind the accepted socket at restore, but still unlinks that path, which would make the server
 * unreachable.
 */
export function clearAcceptedSocketNames(directory: string): void {
  changeImage(directory, 'files.img', withoutAcceptedNames);
}

/** Returns files.img without the names of established, connection-oriented Unix sockets. */
export function withoutAcceptedNames(image: Buffer): Buffer {
  const nameless = new Map([
    [NAME, Buffer.alloc(0)],
    [IS_DELETED, undefined],
  ]);
  const isAccepted = (socket: Buffer): boolean =>
    numberIn(socket, STATE) === ESTABLISHED &&
    numberIn(socket, TYPE) !== DATAGRAM &&
    (bytesIn(socket, NAME)?.length ?? 0) > 0;
  return changeEntries(image, (entry) =>
    changeField(entry, UNIX_SOCKET, (socket) => (isAccepted(socket) ? withFields(socket, nameless) : socket)),
  );
}

/**
 * Returns a refusal if a socket is bound to a file that has been deleted. CRIU would move the path's current file
 * aside and back, and would follow another user's symbolic links meanwhile. The preflight cannot prevent this
 * case, because the file can be deleted later. Call after `clearAcceptedSocketNames`.
 */
export function deletedSocketReason(directory: string): Refusal | undefined {
  for (const { message } of eachEntry(readImage(join(directory, 'files.img')))) {
    const socket = bytesIn(message, UNIX_SOCKET);
    if (socket !== undefined && numberIn(socket, IS_DELETED) === 1)
      return refusal('socket-file-deleted', { path: pathIn(socket, NAME).split('\0')[0] ?? '' });
  }
  return undefined;
}

/**
 * Makes CRIU restore the given sockets unconnected. The sockets lead to services on the process's home node,
 * and krg reconnects them itself. Unread data is delivered later. A shutdown of the sending direction is
 * preserved.
 */
export function disconnectServices(directory: string, inodes: ReadonlySet<number>): void {
  if (inodes.size > 0) changeImage(directory, 'files.img', (image) => withoutServices(image, inodes));
}

/** Returns files.img with the Unix sockets that have the given inodes marked as unconnected. */
export function withoutServices(image: Buffer, inodes: ReadonlySet<number>): Buffer {
  return changeEntries(image, (entry) =>
    changeField(entry, UNIX_SOCKET, (socket) => {
      if (!inodes.has(numberIn(socket, INODE) ?? 0)) return socket;
      const closed = (numberIn(socket, SHUTDOWN) ?? 0) & SEND_SHUTDOWN;
      return withFields(
        socket,
        new Map([
          [STATE, UNCONNECTED],
          [PEER, 0],
          [SHUTDOWN, closed === 0 ? undefined : closed],
        ]),
      );
    }),
  );
}

/**
 * Returns the file flags and socket options of the Unix sockets with the given keys, such as `unix[INODE]`. Skips
 * all others, because the result for a socket takes a hundred times the memory of a forged entry.
 */
export function socketSettings(directory: string, keys: readonly string[]): Map<string, SocketSettings> {
  const file = join(directory, 'files.img');
  return existsSync(file) ? settingsOfSockets(readImage(file), keys) : new Map<string, SocketSettings>();
}

/** Extracts the result of `socketSettings` from the contents of files.img. */
export function settingsOfSockets(image: Buffer, keys: readonly string[]): Map<string, SocketSettings> {
  const missing = new Set(keys);
  const settings = new Map<string, SocketSettings>();
  for (const { message } of eachEntry(image)) {
    const socket = bytesIn(message, UNIX_SOCKET);
    if (socket === undefined) continue;
    const key = `unix[${numberIn(socket, INODE) ?? 0}]`;
    if (!missing.delete(key)) continue;
    const flags = numberIn(socket, FLAGS) ?? 0;
    const options = optionsOf(bytesIn(socket, OPTIONS) ?? Buffer.alloc(0));
    settings.set(key, { flags, options });
  }
  return settings;
}

function optionsOf(entry: Buffer): RawSocketOption[] {
  const locks = numberIn(entry, BUFFER_LOCKS) ?? SEND_BUFFER.lock + RECEIVE_BUFFER.lock;
  return [
    ...[SEND_BUFFER, RECEIVE_BUFFER]
      .filter(({ lock }) => (locks & lock) !== 0)
      // The kernel doubles a buffer size in setsockopt, so halve the dumped size.
      .map(({ field, option }) => ({ name: option, value: encodeInt((numberIn(entry, field) ?? 0) / 2) })),
    ...[SEND_TIMEOUT, RECEIVE_TIMEOUT].map(({ field, option }) => ({
      name: option,
      value: encodeTimeval(numberIn(entry, field) ?? 0, numberIn(entry, field + 1) ?? 0),
    })),
    ...[...FLAGS_AND_COUNTS].flatMap(([field, option]) => {
      const value = numberIn(entry, field);
      return value === undefined ? [] : [{ name: option, value: encodeInt(value) }];
    }),
  ];
}

function encodeInt(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(Math.floor(value));
  return bytes;
}

function encodeTimeval(seconds: number, microseconds: number): Buffer {
  const bytes = Buffer.alloc(16);
  bytes.writeBigUInt64LE(BigInt(seconds));
  bytes.writeBigUInt64LE(BigInt(microseconds), 8);
  return bytes;
}
