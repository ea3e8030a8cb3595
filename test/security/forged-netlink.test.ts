// Tests that root's socket queries accept replies only from the kernel. The owner of a network namespace can send
// to any netlink socket in that namespace.
import { execFileSync } from 'node:child_process';
import { compileWithNative } from '../helpers/native-fixture';
import { scratchDirectory } from '../helpers/scratch';

const scratch = scratchDirectory();
afterAll(() => scratch.remove());

test('rejects a forged sock_diag reply in a listing, a query and a lookup', () => {
  const program = compileWithNative(scratch.path, 'forge-netlink', ['shared.a']);
  expect(execFileSync('unshare', ['--net', program], { encoding: 'utf8' })).toBe('rejected\n'.repeat(3));
});
