// Tests the handling of Unix sockets in CRIU's images: the options that the shim (the parent of the restored
// tree) must apply, and the edits before a restore.
import { Writer } from 'protobufjs/minimal';
import {
  settingsOfSockets,
  withoutAcceptedNames,
  withoutServices,
} from '../../../../../agent/platform/criu/image-sockets';

function message(fields: readonly (readonly [number, number | Uint8Array])[]): Uint8Array {
  const writer = Writer.create();
  for (const [number, value] of fields)
    if (typeof value === 'number') writer.uint32(number << 3).uint64(value);
    else writer.uint32((number << 3) | 2).bytes(value);
  return writer.finish();
}

function image(...entries: Uint8Array[]): Buffer {
  const parts = entries.flatMap((entry) => {
    const size = Buffer.alloc(4);
    size.writeUInt32LE(entry.length);
    return [size, entry];
  });
  return Buffer.concat([Buffer.alloc(8), ...parts]);
}

test('extracts flags, timeouts, and half of each buffer size that the program has set', () => {
  const options = message([
    [1, 60000],
    [2, 212992],
    [3, 0],
    [4, 0],
    [5, 7],
    [6, 500000],
    [11, 1],
    [25, 1], // the program has set the send buffer size
  ]);
  const socket = message([
    [2, 4711],
    [5, 0o4002],
    [10, options],
  ]);
  const other = message([
    [1, 1],
    [3, message([[1, 2]])],
  ]);
  const option = (name: number, hex: string): object => ({ name, value: Buffer.from(hex, 'hex') });
  const zeroTimeval = '0'.repeat(32);
  // A forged image can have a hundred thousand such sockets, whose settings would fill the heap.
  const unwanted = message([[16, message([[2, 4712]])]]);
  expect([...settingsOfSockets(image(other, unwanted, message([[16, socket]])), ['unix[4711]'])]).toEqual([
    [
      'unix[4711]',
      {
        flags: 0o4002,
        options: [
          option(7, '30750000'),
          option(21, zeroTimeval),
          option(20, '070000000000000020a1070000000000'),
          option(16, '01000000'),
        ],
      },
    ],
  ]);
});

test('clears the name of an accepted connection, and keeps the name of the listener', () => {
  const name = Buffer.from('/tmp/server');
  const socket = (state: number, type: number, socketName: Uint8Array): Uint8Array =>
    message([
      [16, message([[3, type], [4, state], [11, socketName]])],
    ]); // prettier-ignore
  const before = image(socket(1, 1, name), socket(10, 1, name), socket(1, 2, name));
  const after = image(socket(1, 1, Buffer.alloc(0)), socket(10, 1, name), socket(1, 2, name));
  expect(withoutAcceptedNames(before)).toEqual(after);
  expect(withoutAcceptedNames(after)).toBe(after);
});

test('restores a connection to a service as unconnected, and preserves a shutdown for writing', () => {
  const socket = (inode: number, state: number, peer: number, shutdownModes: number[]): Uint8Array =>
    message([
      [16, message([[2, inode], [4, state], [8, peer], ...shutdownModes.map((shutdownMode): [number, number] => [12, shutdownMode])])],
    ]); // prettier-ignore
  const before = image(socket(5, 1, 9, []), socket(6, 1, 9, [3]), socket(7, 1, 9, [1]), socket(8, 1, 9, [1]));
  const after = image(socket(5, 7, 0, []), socket(6, 7, 0, [2]), socket(7, 7, 0, []), socket(8, 1, 9, [1]));
  expect(withoutServices(before, new Set([5, 6, 7]))).toEqual(after);
});
