// Tests that a user cannot outwait krg-criu-guard, which ends the capabilities of a user's restoring CRIU.
import { execFileSync } from 'node:child_process';
import { compileWithNative } from '../helpers/native-fixture';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test('kills a restore at the timeout, even if its process has not yet become CRIU', () => {
  const program = compileWithNative(scratch.path, 'overdue-criu', ['shared.a'], ['-l:libprotobuf-c.a']);
  const namespaces = ['--pid', '--time', '--fork', '--mount-proc', '--kill-child'];
  expect(execFileSync('unshare', [...namespaces, program], { encoding: 'utf8' })).toBe('signal 9\n');
});
