// The build-id of real programs is what readelf says; anything else has none.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { readBuildId } from '../../../../../agent/migration/preflight/elf';

test.each(['/bin/sh', '/bin/sleep', process.execPath])('the build-id of %s', (path) => {
  const notes = execFileSync('readelf', ['-n', path], { encoding: 'utf8' });
  expect(readBuildId(readFileSync(path).subarray(0, 65_536))).toBe(/Build ID: (\w+)/.exec(notes)?.[1]);
});

test('what is no ELF file, or cut off, has none', () => {
  expect(readBuildId(Buffer.from('#!/bin/sh\n'))).toBeUndefined();
  expect(readBuildId(Buffer.alloc(0))).toBeUndefined();
  const program = readFileSync('/bin/sleep');
  for (let bytes = 0; bytes < 2048; bytes += 7)
    expect(() => readBuildId(program.subarray(0, bytes))).not.toThrow();
});

test('damaged headers are no reason to fail', () => {
  const program = Buffer.from(readFileSync('/bin/sleep').subarray(0, 8192));
  for (let offset = 16; offset < 1200; offset += 3) {
    const damaged = Buffer.from(program);
    damaged.fill(0xff, offset, offset + 8);
    expect(() => readBuildId(damaged)).not.toThrow();
  }
});
