// Tests the effect of the preloaded library krg-skip.so on a CRIU that dumps a process.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { eventually } from '../helpers/eventually';

const LD_PRELOAD = join(__dirname, '../../native/build/krg-skip.so');

test('does not stop a process again that has received SIGCONT in the meantime', async () => {
  // A blocked SIGCONT stays pending, just like a SIGCONT for a process that CRIU traces.
  const program = spawn('perl', [
    '-MPOSIX',
    '-e',
    '$| = 1; sigprocmask(SIG_BLOCK, POSIX::SigSet->new(SIGCONT)); print "ready"; sleep 60',
  ]);
  const pid = program.pid ?? 0;
  const stop = (): void =>
    void execFileSync('/bin/sh', ['-c', `kill -STOP ${pid}`], { env: { ...process.env, LD_PRELOAD } });
  // A signal wakes the process immediately, so a process that is no longer runnable has handled the signal.
  const state = (): Promise<string | undefined> =>
    eventually(
      () => Promise.resolve(readStat(pid)?.state),
      (letter) => letter !== 'R' && letter !== 'D',
    );
  try {
    await once(program.stdout, 'data');
    stop();
    expect(await state()).toBe('T');
    program.kill('SIGCONT');
    stop();
    expect(await state()).toBe('S');
  } finally {
    program.kill('SIGKILL');
  }
});
