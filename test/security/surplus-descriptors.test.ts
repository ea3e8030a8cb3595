// Tests that a compromised helper cannot fill the descriptor table of the root helper that receives its messages.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test('receives only the first of two descriptors in a message', () => {
  const program = join(scratch.path, 'surplus-descriptor');
  const sources = ['test/fixtures/surplus-descriptor.c', 'native/lib/passed-descriptor.c'];
  execFileSync('gcc', ['-D_GNU_SOURCE', '-Inative', '-o', program, ...sources], {
    cwd: join(__dirname, '../..'),
  });
  expect(execFileSync(program, { encoding: 'utf8' })).toBe('1\n');
});
