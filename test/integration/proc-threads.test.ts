// Tests reading the system call in which a thread is blocked.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readThreadSyscall } from '../../agent/platform/linux/proc/threads';

test('waits until a running thread has left the CPU, and then returns its system call', async () => {
  const program =
    'import signal, time; print("busy", flush=True); end = time.time() + 0.1\nwhile time.time() < end: pass\nsignal.pause()';
  const child = spawn('/usr/bin/python3', ['-c', program], { stdio: ['ignore', 'pipe', 'inherit'] });
  try {
    await once(child.stdout, 'data');
    const pid = child.pid ?? 0;
    expect(readThreadSyscall(pid, pid, Infinity)?.number).toBe(34); // pause(2)
  } finally {
    child.kill();
  }
});
