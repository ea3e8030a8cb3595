// Tests the image edits for files that root opens on a user's behalf during a restore, and the resulting
// arguments for CRIU and for the process that opens the files.
import { Writer } from 'protobufjs/minimal';
import {
  ACCESS,
  inheritFdEntries,
  describeRootOpened,
  withInheritedFiles,
  type InheritedFile,
} from '../../../../../agent/platform/criu/image-root-opened';
import { bytesIn, entriesOf, imageOf } from '../../../../../agent/platform/criu/image-format';

const HEADER = Buffer.alloc(8);
const EMPTY = Buffer.alloc(0);
const [APPENDED, WORKING_DIRECTORY] = [0o102001, 0];

/** Builds an entry of files.img for a regular file. */
function fileEntry(
  id: number,
  flags: number,
  offset: number,
  name: string,
): { message: Buffer; raw: Buffer } {
  const entry = Writer.create().uint32(8).uint32(id).uint32(16).uint32(flags).uint32(24).uint32(offset);
  const message = Writer.create()
    .uint32((3 << 3) | 2)
    .bytes(
      entry
        .uint32((6 << 3) | 2)
        .string(name)
        .finish(),
    );
  return { message: Buffer.from(message.finish()), raw: EMPTY };
}

test('passes each file with its original flags and offset, but not a deleted file with the same name', () => {
  const image = imageOf(HEADER, [
    fileEntry(1, APPENDED, 7, '/root/log'),
    fileEntry(2, 2, 0, '/root/log'),
    fileEntry(3, WORKING_DIRECTORY, 0, '/root'),
    fileEntry(4, 0o100000, 5, '/etc/passwd'),
    fileEntry(5, 0o300000, 0, '/root'),
  ]);
  const rootOpened = [
    { path: '/root/log', use: 'appended', access: ACCESS.write, dev: 8, uniqueId: '11', sizeBytes: 0 },
    { path: '/root', use: 'cwd', access: 0, dev: 8, uniqueId: '12', sizeBytes: 0 },
  ];
  const passedFiles: InheritedFile[] = [];
  const changed = withInheritedFiles(image, rootOpened, new Set([2]), passedFiles);
  expect(entriesOf(changed).map(({ message }) => String(bytesIn(bytesIn(message, 3) ?? EMPTY, 6)))).toEqual([
    '/krg-entrusted-1',
    '/root/log',
    '/krg-entrusted-3',
    '/etc/passwd',
    '/root',
  ]);
  expect(inheritFdEntries(passedFiles)).toEqual([
    { fd: 300, kind: 'file', key: 'krg-entrusted-1' },
    { fd: 301, kind: 'file', key: 'krg-entrusted-3' },
  ]);
  expect(describeRootOpened(passedFiles)).toEqual({
    rootOpened: [
      { fd: 300, flags: 0o102001, offset: 7, dev: 8, uniqueId: '11', path: '/root/log' },
      { fd: 301, flags: 0o10000000, offset: 0, dev: 8, uniqueId: '12', path: '/root' },
    ],
    directoryFd: 301,
  });
});
