// Tests that krg-pages does not lose track of memory that has yet to be transferred. The guest would read
// zeros in place of such memory.
import { execFileSync } from 'node:child_process';
import { compileWithNative } from '../helpers/native-fixture';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

// test/fixtures/mapping-events.c describes the notation.
describe('follows a mapping that mremap moves', () => {
  let program: string;
  beforeAll(() => {
    program = compileWithNative(scratch.path, 'mapping-events', [
      'migration/pages/address-space.o',
      'shared.a',
    ]);
  });

  test.each([
    [
      'into the hole of an mremap whose UNMAP event is late',
      'remap:10-14>50 remap:20-22>11 unmap:20-22 unmap:10-14',
      '11-13<20 50-54<10',
    ],
    [
      'into the hole of an mremap whose events are both late',
      'remap:20-22>11 unmap:20-22 remap:10-14>50 unmap:10-14',
      '11-13<20 50-54<10',
    ],
    ['into the hole of a munmap whose event is late', 'remap:20-22>11 unmap:20-22 unmap:10-14', '11-13<20'],
    [
      'into the hole of a mapping that lacked no pages',
      'remap:20-22>31 unmap:30-34 unmap:20-22',
      '10-14<10 31-33<20',
    ],
    [
      'again from the source of an mremap whose UNMAP event is late',
      'remap:10-12>50 remap:20-22>10 unmap:20-22 remap:10-12>30 unmap:10-12 remap:30-32>40 unmap:30-32 unmap:10-12',
      '12-14<12 40-42<20 50-52<10',
    ],
    ['and that is then unmapped', 'remap:20-22>31 unmap:20-22 unmap:31-33', '10-14<10'],
    ['and moves back', 'remap:20-22>31 unmap:20-22 remap:31-33>20 unmap:31-33', '10-14<10 20-22<20'],
    [
      'and of which the source reports a part as absent',
      'remap:20-22>2 unmap:20-22 remap:10-11>30 unmap:10-11 idle absent:13-21',
      '3-4<21 11-13<11 30-31<10',
    ],
    ['twice with MREMAP_DONTUNMAP', 'remap:20-22>31 remap:31-33>41', '10-14<10 41-43<20'],
    [
      'to the source of an earlier MREMAP_DONTUNMAP, and that is then unmapped',
      'remap:10-14>50 idle unmap:10-14 remap:20-22>10 unmap:20-22 unmap:10-14',
      '50-54<10',
    ],
    [
      'more often than events can be deferred',
      'remap:20-22>31 unmap:20-22 remap:31-33>20 unmap:31-33 '.repeat(300).trimEnd(),
      '10-14<10 20-22<20',
    ],
  ])('%s', (_, events, missing) => {
    const script = `missing:10-14 missing:20-22 ${events} idle`.split(' ');
    expect(execFileSync(program, script, { encoding: 'utf8' })).toBe(missing);
  });
});

test('tracks ranges like a table with one entry per address', () => {
  const program = compileWithNative(scratch.path, 'range-sets', ['shared.a']);
  expect(execFileSync(program, { encoding: 'utf8' })).toBe('equal');
});

test('does not report the pages of a killed memory holder as absent', () => {
  const objects = ['serve-memory', 'saved-memory', 'page-window', 'address-space', 'link'];
  const program = compileWithNative(
    scratch.path,
    'killed-holder',
    [...objects.map((name) => `migration/pages/${name}.o`), 'shared.a'],
    ['-lssl', '-lcrypto', '-lprotobuf-c'],
  );
  expect(execFileSync(program, { encoding: 'utf8' })).toBe('present present\nerror error\n');
});
