// Tests the suspension of jobs against a real memory limit and the kernel's OOM killer, in a virtual machine with
// 1 GiB and Debian's stock kernel. memory.sh has the steps.
//
// Run this test manually and before each release, with `npm run test:machines`.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { TestProcess } from '../helpers/running';

const TOOLS = ['/usr/bin/qemu-system-x86_64', '/usr/sbin/debootstrap'];
const TIMEOUT_MS = 3_000_000; // without KVM, QEMU emulates every instruction in software

const missing = TOOLS.filter((path) => !existsSync(path));
const skipNote = missing.length === 0 ? '' : ` (krg-skip-ok: no ${missing.join(', ')})`;

(missing.length === 0 ? test : test['skip'])(
  `two jobs that do not fit together finish, whereas the kernel kills one without the guard${skipNote}`,
  async () => {
    const vm = new TestProcess(join(__dirname, '../../scripts/vm'), ['bookworm', 'test/machines/memory.sh'], {
      cwd: '/',
      env: { ...process.env, KRG_VM_MIB: '1024' },
      stdin: '',
    });
    const { stdout } = await vm.result(TIMEOUT_MS);
    expect(stdout).toContain('== balancing on\nsuspended to disk\nstatus 7 1\nstatus 7 1\noom_kill 0\n');
    expect(stdout).toMatch(/== balancing off\n(status .*\n)?status 137 0\n(status .*\n)?oom_kill [1-9]/);
  },
  TIMEOUT_MS + 60_000,
);
