// Tests against a confined service that has UID 0 but no capabilities. Such a service can signal root's processes,
// change their soft limits, and write root's files in every directory that it shares with them.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { sharedLab } from '../helpers/shared-lab';

const DIST = join(__dirname, '../../dist');

// A real core dump would depend on the machine's `core_pattern`, and leave a large file.
test.each([
  ['the agent', 'agent/main.js', ['--check', '--config', '/nonexistent']],
  ['krgadm', 'cli/standalone/main.js', ['krgadm', 'ca', '--help']],
  ['the helper of `krgadm doctor`', 'agent/api/doctor/doctor-main.js', []],
  ['the helper of `krgadm init`', 'agent/cluster/membership/bootstrap-main.js', []],
])('keeps %s from writing a core dump', (_name, program, args) => {
  const strace = ['-e', 'trace=prctl', process.execPath, join(DIST, program), ...args];
  expect(spawnSync('strace', strace, { encoding: 'utf8' }).stderr).toMatch(
    /^prctl\(PR_SET_DUMPABLE, (SUID_DUMP_DISABLE|0)\) += 0$/m,
  );
});

test('`krgadm doctor` tests CRIU without a temporary directory', async () => {
  const lab = await sharedLab();
  const doctor = 'rm /run/krg/criu-self-test; TMPDIR=/nonexistent krgadm doctor';
  expect((await lab.exec('n1', ['sh', '-c', doctor])).stdout).toContain('self-test passed');
});
