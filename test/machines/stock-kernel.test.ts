// Tests that need a whole kernel, in a virtual machine with Debian's stock kernel: the suspension of jobs against
// the OOM killer (memory.sh), automounts (automounts.sh), the controllers of cgroup v2 (cgroup-limits.sh),
// and Yama (yama.sh).
//
// Run these tests manually and before each release, with `npm run test:machines`.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { TestProcess } from '../helpers/running';

const TOOLS = ['/usr/bin/qemu-system-x86_64', '/usr/sbin/debootstrap'];
const TIMEOUT_MS = 3_000_000; // without KVM, QEMU emulates every instruction in software

const missing = TOOLS.filter((path) => !existsSync(path));
const skipNote = missing.length === 0 ? '' : ` (krg-skip-ok: no ${missing.join(', ')})`;
const testInVm = missing.length === 0 ? test : test['skip'];

async function runInVm(script: string, memoryMib: number): Promise<string> {
  const vm = new TestProcess(join(__dirname, '../../scripts/vm'), ['bookworm', `test/machines/${script}`], {
    cwd: '/',
    env: { ...process.env, KRG_VM_MIB: String(memoryMib) },
    stdin: '',
  });
  return (await vm.result(TIMEOUT_MS)).stdout;
}

testInVm(
  `two jobs that do not fit together finish, whereas the kernel kills one without the guard${skipNote}`,
  async () => {
    const stdout = await runInVm('memory.sh', 1024);
    expect(stdout).toContain('== balancing on\nsuspended to disk\nstatus 7 1\nstatus 7 1\noom_kill 0\n');
    expect(stdout).toMatch(/== balancing off\n(status .*\n)?status 137 0\n(status .*\n)?oom_kill [1-9]/);
  },
  TIMEOUT_MS + 60_000,
);

testInVm(
  `remote programs trigger the automounts of their home, also after an expiry${skipNote}`,
  async () => {
    expect(await runInVm('automounts.sh', 3072)).toContain(`== started remotely
/auto/direct /auto/first /auto/second /auto/unused
first
direct
no such key
result
unused is not mounted
== migrated
second
expired
changed
`);
  },
  TIMEOUT_MS + 60_000,
);

testInVm(
  `programs and tasks keep the cgroup limits of their caller${skipNote}`,
  async () => {
    const limited = [
      'remote exec',
      'migration',
      'task',
      'krgrun in a task',
      'task of a task',
      'task of a guest',
    ];
    expect(await runInVm('cgroup-limits.sh', 3072)).toContain(
      `${limited.map((name) => `${name}: limited\n`).join('')}task without limits: unlimited\nleftover cgroups: 0\n`,
    );
  },
  TIMEOUT_MS + 60_000,
);

testInVm(
  `a user's programs are checkpointed and migrate if Yama restricts ptrace${skipNote}`,
  async () => {
    const steps = ['checkpoint at home', 'away', 'remote checkpoint', 'back'];
    expect(await runInVm('yama.sh', 3072)).toContain(
      `${steps.map((name) => `${name}: 2 threads, child T\n`).join('')}other tracers are denied\nstatus 0\n`,
    );
  },
  TIMEOUT_MS + 60_000,
);
