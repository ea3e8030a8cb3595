// Tests the frame reader that krg's C helpers share (native/base/agent/frames.c). The agent closes the connection
// immediately after telling a helper to exit. The helper may be writing at that moment, and must still
// receive the last frame.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/migration';

const scratch = scratchDirectory();
const root = join(__dirname, '..', '..');

afterAll(() => scratch.remove());

test('delivers a frame sent before the peer closed, even after a write to the peer has failed', () => {
  const program = join(scratch.path, 'last-frame');
  const sources = [
    'test/fixtures/last-frame.c',
    'native/base/agent/frames.c',
    'native/base/io/byte-queue.c',
  ].map((path) => join(root, path));
  execFileSync('gcc', [
    '-D_GNU_SOURCE',
    `-I${join(root, 'native')}`,
    `-I${join(root, 'native/build')}`,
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
