// Tests that root continues a short transfer only in its own tracee. Another thread's execve(2) gives a traced
// leader's ID to the new program, which may be setuid. Needs no lab.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const NATIVE = join(__dirname, '../../native');
const scratch = scratchDirectory();
const program = join(scratch.path, 'continue-transfer');

beforeAll(() => {
  const inputs = [join(__dirname, '../fixtures/continue-transfer.c'), join(NATIVE, 'build/objects/shared.a')];
  execFileSync('gcc', ['-D_GNU_SOURCE', '-Wall', '-Werror', `-I${NATIVE}`, '-o', program, ...inputs]);
});
afterAll(() => scratch.remove());

test.each([
  ['writes to the stack of a stopped tracee', 'traced', 'written\n'],
  ['writes nothing to a process that is no longer the tracee', 'replaced', 'unchanged\n'],
])('%s', (_title, mode, expected) => {
  expect(execFileSync(program, [mode], { encoding: 'utf8' })).toBe(expected);
});
