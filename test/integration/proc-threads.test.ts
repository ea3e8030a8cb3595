// Tests reading the system call in which a thread is blocked.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { recordInterruptedWaits } from '../../agent/migration/source/thread-waits';
import { SleepTimes } from '../../agent/platform/linux/sleep-times';
import { FrozenSyscallReader } from '../../agent/platform/linux/proc/threads';

test('waits until a running thread has left the CPU, and then returns its system call', async () => {
  const program =
    'import signal, time; print("busy", flush=True); end = time.time() + 0.1\nwhile time.time() < end: pass\nsignal.pause()';
  const child = spawn('/usr/bin/python3', ['-c', program], { stdio: ['ignore', 'pipe', 'inherit'] });
  try {
    await once(child.stdout, 'data');
    const pid = child.pid ?? 0;
    expect((await new FrozenSyscallReader(Infinity).read(pid, pid))?.number).toBe(34); // pause(2)
  } finally {
    child.kill();
  }
});

test('a thread that keeps running neither blocks the event loop nor passes for one outside a call', async () => {
  const child = spawn('/bin/sh', ['-c', 'echo busy; while :; do :; done'], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  try {
    await once(child.stdout, 'data');
    const events: string[] = [];
    setImmediate(() => events.push('other work'));
    try {
      await recordInterruptedWaits(new SleepTimes(), [child.pid ?? 0]);
    } catch (error) {
      events.push(String(error));
    }
    expect(events).toEqual(['other work', expect.stringContaining('keeps running')]);
  } finally {
    child.kill();
  }
});
