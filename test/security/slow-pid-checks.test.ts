// Tests that root does not act on a later holder of a restored process's PID. A user's CRIU decides how long the
// check of such a PID takes, and can free the PID meanwhile. Needs no lab.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
const program = join(scratch.path, 'reused-pid');

beforeAll(() => {
  const sources = [
    'test/fixtures/reused-pid.c',
    'native/shim/guest.c',
    'native/lib/user-credentials.c',
    'native/lib/text-files.c',
  ];
  // The linker drops the other functions of these files, together with their dependencies.
  const options = [
    '-D_GNU_SOURCE',
    '-Inative',
    '-Inative/build',
    '-ffunction-sections',
    '-fdata-sections',
    '-Wl,--gc-sections',
  ];
  execFileSync('gcc', [...options, '-o', program, ...sources], { cwd: join(__dirname, '../..') });
}, 60_000);
afterAll(() => scratch.remove());

test.each([
  ['kill', 'kept', 'nice 0, SIGKILL'],
  ['kill', 'reused', 'nice 0, SIGTERM'],
  ['renice', 'kept', 'nice 19, SIGTERM'],
  ['renice', 'reused', 'nice 0, SIGTERM'],
])('%s of a PID that is %s during the check leaves its holder with %s', (action, reuse, expected) => {
  const inOwnNamespace = ['--pid', '--fork', '--mount-proc', program, action, reuse];
  expect(execFileSync('unshare', inOwnNamespace, { encoding: 'utf8' })).toBe(expected);
});
