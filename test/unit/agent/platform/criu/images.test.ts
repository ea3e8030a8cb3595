// Tests the handling of sessions, terminal sizes and regular files in CRIU's images.
import { Writer } from 'protobufjs/minimal';
import {
  sizesOfTerminals,
  withNamedFiles,
  withoutForeignSessions,
  withoutSizes,
} from '../../../../../agent/platform/criu/images';

// Builds a terminal entry in CRIU's encoding, with the fields id, type, locked, sid, pgrp and rdev. The
// larger numbers are multibyte varints.
const ENTRY = (sid: number): number[] => [
  0x08,
  1,
  0x10,
  3,
  0x18,
  0,
  0x30,
  0x80 | (sid & 0x7f),
  sid >> 7,
  0x38,
  0xd2,
  0x09,
  0x40,
  0x80,
  0x90,
  0x02,
];

function image(...sids: number[]): Buffer {
  const entries = sids.flatMap((sid) => [ENTRY(sid).length, 0, 0, 0, ...ENTRY(sid)]);
  return Buffer.from([1, 2, 3, 4, 5, 6, 7, 8, ...entries]);
}

test('clears the session and process group if the leader is outside the tree, and preserves all other bytes', () => {
  const changed = withoutForeignSessions(image(1234), new Set([77]));
  expect([...changed.subarray(12)]).toEqual([
    0x08, 1, 0x10, 3, 0x18, 0, 0x30, 0, 0x38, 0, 0x40, 0x80, 0x90, 0x02,
  ]);
  expect(changed.readUInt32LE(8)).toBe(14);
  expect([...changed.subarray(0, 8)]).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
});

test('keeps each session whose leader is in the tree', () => {
  expect(withoutForeignSessions(image(1234), new Set([1234]))).toEqual(image(1234));
  const mixed = withoutForeignSessions(image(1234, 999), new Set([1234]));
  expect(mixed.subarray(0, image(1234).length)).toEqual(image(1234));
  expect(mixed.length).toBe(image(1234, 999).length - 2);
});

function field(number: number, ...parts: Uint8Array[]): Uint8Array {
  return Writer.create()
    .uint32((number << 3) | 2)
    .bytes(Buffer.concat(parts))
    .finish();
}

test('reads window sizes by pty index, and skips terminals that are not ptys or were hung up', () => {
  const numbers = (...values: number[]): Uint8Array =>
    values
      .reduce((writer, value, index) => writer.uint32((index + 1) << 3).uint32(value), Writer.create())
      .finish();
  const entries = [
    [field(11, numbers(24, 80, 0, 0)), field(12, numbers(3))],
    [field(11, numbers(50, 300, 4, 5)), field(12, numbers(300))],
    [field(11, numbers(1, 1, 1, 1))],
    [field(12, numbers(4))],
  ];
  const parts = entries
    .map((fields) => Buffer.concat([Buffer.from([8, 1]), ...fields]))
    .flatMap((entry) => [Buffer.from([entry.length, 0, 0, 0]), entry]);
  expect([...sizesOfTerminals(Buffer.concat([Buffer.alloc(8), ...parts]))]).toEqual([
    [3, { rows: 24, columns: 80, xPixels: 0, yPixels: 0 }],
    [300, { rows: 50, columns: 300, xPixels: 4, yPixels: 5 }],
  ]);
});

// Builds an image with one CRIU file_entry, whose reg_file_entry has the fields flags, name, size and ext.
function regularFile(flags: number, name: string, size: number, isExternal: boolean): Buffer {
  const file = Writer.create().uint32(16).uint32(flags).uint32(50).string(name).uint32(64).uint32(size);
  if (isExternal) file.uint32(72).bool(true);
  const entry = Buffer.from(Writer.create().uint32(26).bytes(file.finish()).finish());
  return Buffer.concat([Buffer.alloc(8), Buffer.of(entry.length, 0, 0, 0), entry]);
}

test('turns a file that was dumped as external into an ordinary file with a path', () => {
  const names = new Map([['file[2a:7]', '/home/lock']]);
  expect(withNamedFiles(regularFile(2, 'file[2a:7]', 5, true), names)).toEqual(
    regularFile(2, '/home/lock', 5, false),
  );
  const other = regularFile(2, '/home/other', 5, false);
  expect(withNamedFiles(other, names)).toBe(other);
});

test('keeps the recorded size only for a read-only file that may be a copy', () => {
  const [read, written] = [regularFile(0, '/a', 5, false), regularFile(1, '/a', 5, false)];
  expect(withoutSizes(read, false)).toBe(read);
  expect(withoutSizes(read, true).length).toBe(read.length - 2);
  expect(withoutSizes(written, false).length).toBe(written.length - 2);
});
