// Tests krg-inject, without an agent, on processes that SIGSTOP has stopped. krg-inject uses ptrace to make a
// process execute krg-deputy, the relay that replaces a migrated process on its home node.
import { execFileSync, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { eventually } from '../helpers/migration';

const native = join(__dirname, '../../native/build');
const PROGRAMS = 10;

test('detaches from a stopped process as soon as the deputy listens, and leaves the process stopped', async () => {
  const programs = Array.from({ length: PROGRAMS }, () => spawn('sleep', ['600']));
  const ownGroup = readFileSync('/proc/self/cgroup', 'utf8').match(/^0::(.*)$/m)?.[1] ?? '';
  const mount = readFileSync('/proc/mounts', 'utf8').match(/^\S+ (\S+) cgroup2 /m)?.[1] ?? '';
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
      const address = `krg-test-${pid}`;
      const variables = [`KRG_DEPUTY=${pid}`, `KRG_ADDRESS=${address}`, 'KRG_CHANNELS=', 'KRG_COMM=sleep'];
      const startMs = performance.now();
      execFileSync(join(native, 'krg-inject'), [
        ...['--pid', String(pid), '--procs', join(mount, ownGroup, 'cgroup.procs')],
        ...['--exec', join(native, 'krg-deputy'), ...variables.flatMap((variable) => ['--env', variable])],
        ...['--', 'sleep', '600'],
      ]);
      elapsedMs += performance.now() - startMs;
      expect(readFileSync('/proc/net/unix', 'utf8')).toContain(`@${address}`);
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
