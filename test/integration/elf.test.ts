// Tests the ELF build ID parser against readelf, and with invalid input.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { readBuildId } from '../../agent/migration/preflight/elf';

test.each(['/bin/sh', '/bin/sleep', process.execPath])('reads the same build ID of %s as readelf', (path) => {
  const notes = execFileSync('readelf', ['-n', path], { encoding: 'utf8' });
  expect(readBuildId(readFileSync(path).subarray(0, 65_536))).toBe(/Build ID: (\w+)/.exec(notes)?.[1]);
});

test('finds no build ID in a non-ELF file, and does not throw on a truncated file', () => {
  expect(readBuildId(Buffer.from('#!/bin/sh\n'))).toBeUndefined();
  expect(readBuildId(Buffer.alloc(0))).toBeUndefined();
  const program = readFileSync('/bin/sleep');
  for (let bytes = 0; bytes < 2048; bytes += 7)
    expect(() => readBuildId(program.subarray(0, bytes))).not.toThrow();
});

test('does not throw on corrupt headers', () => {
  const program = Buffer.from(readFileSync('/bin/sleep').subarray(0, 8192));
  for (let offset = 16; offset < 1200; offset += 3) {
    const damaged = Buffer.from(program);
    damaged.fill(0xff, offset, offset + 8);
    expect(() => readBuildId(damaged)).not.toThrow();
  }
});
