// An agent that tells a native program to end closes the connection at once. The program may be about to say
// something itself.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/migration';

const scratch = scratchDirectory();
const root = join(__dirname, '..', '..');

afterAll(() => scratch.remove());

test('what was said before the other side closed is read, also by a program that was writing to it', () => {
  const program = join(scratch.path, 'last-frame');
  const sources = ['test/fixtures/last-frame.c', 'native/lib/frames.c', 'native/lib/byte-queue.c'].map(
    (path) => join(root, path),
  );
  execFileSync('gcc', [
    '-D_GNU_SOURCE',
    `-I${join(root, 'native')}`,
    '-O1',
    '-Wall',
    '-Wextra',
    '-Werror',
    '-o',
    program,
    ...sources,
  ]);
  expect(execFileSync(program, { encoding: 'utf8' })).toBe('77\n');
});
