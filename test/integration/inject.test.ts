// Tests krg-inject, without an agent, on processes that SIGSTOP has stopped. krg-inject uses ptrace to make a
// process execute krg-deputy, the relay that replaces a migrated process on its home node.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { MAX_CHANNELS } from '../../agent/platform/native/channel';
import { encodeDeputyPlan } from '../../agent/platform/native/deputy-plan';
import { textOf } from '../../proto/byte-text';
import { eventually } from '../helpers/migration';

const native = join(__dirname, '../../native/build');
const PROGRAMS = 10;

function inject(pid: number, plan: string): void {
  const ownGroup = readFileSync('/proc/self/cgroup', 'utf8').match(/^0::(.*)$/m)?.[1] ?? '';
  const mount = readFileSync('/proc/mounts', 'utf8').match(/^\S+ (\S+) cgroup2 /m)?.[1] ?? '';
  const args = [
    ...['--pid', String(pid), '--procs', join(mount, ownGroup, 'cgroup.procs')],
    ...['--exec', join(native, 'krg-deputy'), '--env', `KRG_DEPUTY_PLAN=${plan}`],
    ...['--env', `KRG_ADDRESS=krg-test-${pid}`, '--', 'sleep', '600'],
  ];
  execFileSync(join(native, 'krg-inject'), args, { stdio: 'pipe' });
}

test('detaches from a stopped process as soon as the deputy listens, and leaves the process stopped', async () => {
  const programs = Array.from({ length: PROGRAMS }, () => spawn('sleep', ['600']));
  try {
    let elapsedMs = 0;
    for (const program of programs) {
      const pid = program.pid ?? 0;
      await eventually(
        async () => readStat(pid)?.comm,
        (comm) => comm === 'sleep',
      );
      program.kill('SIGSTOP');
      await eventually(
        async () => readStat(pid)?.state,
        (state) => state === 'T',
      );
      const startMs = performance.now();
      inject(pid, encodeDeputyPlan({ pid, name: 'sleep' }));
      elapsedMs += performance.now() - startMs;
      expect(readFileSync('/proc/net/unix', 'utf8')).toContain(`@krg-test-${pid}`);
      await eventually(
        async () => readStat(pid)?.state,
        (state) => state === 'T',
      );
    }
    // If krg-inject missed the deputy's readiness, each run would last until the timeout of 1 s.
    expect(elapsedMs).toBeLessThan(800 * PROGRAMS);
  } finally {
    programs.forEach((program) => program.kill('SIGKILL'));
  }
});

test('rejects a malformed plan, and delivers a large plan with a name that is not UTF-8', async () => {
  const fds = Array.from({ length: 256 }, (_, index) => 300 + index);
  const script = `import os, signal
for fd in ${JSON.stringify(fds)}: os.dup2(1, fd, inheritable=False)
print(flush=True); os.kill(os.getpid(), signal.SIGSTOP)`;
  const program = spawn('/usr/bin/python3', ['-c', script]);
  const pid = program.pid ?? 0;
  const name = Buffer.from('a,=\xff\xc3', 'latin1');
  const plan = encodeDeputyPlan({
    pid,
    name: textOf(name),
    channels: fds.slice(0, MAX_CHANNELS).map((fd, id) => ({ id, kind: 'sock', direction: 'out', fd })),
    keptFds: fds.slice(MAX_CHANNELS),
    dumpedSignals: Array<number>(1000).fill(64),
  });
  try {
    await once(program.stdout, 'data');
    await eventually(
      async () => readStat(pid)?.state,
      (state) => state === 'T',
    );
    expect(() => inject(pid, plan.slice(0, -2))).toThrow('the DeputyPlan message is malformed');
    inject(pid, plan);
    program.kill('SIGCONT');
    await eventually(
      async () => readFileSync('/proc/net/unix', 'utf8').includes(`@krg-test-${pid}`),
      (isListening) => isListening,
    );
    expect(readFileSync(`/proc/${pid}/comm`).subarray(0, -1)).toEqual(name);
    expect(readdirSync(`/proc/${pid}/fd`).map(Number)).toEqual(expect.arrayContaining(fds));
  } finally {
    program.kill('SIGKILL');
  }
});
