// Tests the confinement that krg's C programs share (native/base/privileges/syscall-filter.c), with a fixture that confines
// itself and then attempts what an attacker in control of the process would attempt.
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { scratchDirectory } from '../helpers/migration';

const NATIVE = join(__dirname, '../../native');
const scratch = scratchDirectory();
const program = join(scratch.path, 'confined');

beforeAll(() => {
  const libraries = ['build/objects/shared.a', '-lseccomp', '-lprotobuf-c'];
  const fixture = join(__dirname, '../fixtures/confined.c');
  execFileSync('gcc', ['-D_GNU_SOURCE', '-I.', '-Ibuild', '-o', program, fixture, ...libraries], {
    cwd: NATIVE,
  });
});

afterAll(() => scratch.remove());

test.each([
  ['unix-socket', 'allowed'],
  ['thread', 'allowed'],
  ['inet-socket', 'ENOSYS'],
  ['fork', 'ENOSYS'],
  ['code', 'ENOSYS'],
  ['signal', 'ENOSYS'],
  ['trace', 'ENOSYS'],
  ['open', 'ENOENT'],
  ['create', 'EROFS'],
])('the probe %s of a confined process gives: %s', (probe, result) => {
  expect(execFileSync(program, [probe], { encoding: 'utf8' })).toBe(`${result}\n`);
});

test.each(['x32', 'i386'])('kills a confined process that uses the %s ABI', (abi) => {
  // A kernel without the i386 ABI sends SIGSEGV.
  expect(spawnSync(program, [abi]).signal).toMatch(abi === 'x32' ? /^SIGSYS$/ : /^SIG(SYS|SEGV)$/);
});
