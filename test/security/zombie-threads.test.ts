// A tracer that does not reap keeps any number of exited threads in a process. Tests that the agent's search for a
// live thread neither reads every thread, nor reads /proc/TID/stat, which itself sums up all threads.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import { liveThreadOf } from '../../agent/migration/preflight/process-limits';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { searchLiveThread } from '../../agent/platform/linux/proc/threads';
import type { NodeProcess } from '../../agent/platform/linux/process-table';

// The child's newest thread outlives 300 traced threads and the main thread. Prints the child's PID and that thread.
const ZOMBIE_THREADS = `
import ctypes, os, sys, threading, time
libc = ctypes.CDLL(None)
(started, announce), (released, release) = os.pipe(), os.pipe()
if not (child := os.fork()):
    os.close(release)
    for _ in range(300): threading.Thread(target=os.read, args=(released, 1)).start()
    survivor = threading.Thread(target=lambda: (sys.stdin.read(), os._exit(0))); survivor.start()
    os.write(announce, b"%d" % survivor.native_id)
    libc.syscall(60, 0) # exit(2)
survivor = os.read(started, 20).decode()
traced = set(os.listdir(f"/proc/{child}/task")) - {str(child), survivor}
for tid in traced: assert libc.ptrace(0x4206, int(tid), 0, 0) == 0 # PTRACE_SEIZE
os.close(release)
for tid in [child, *traced]:
    while ") Z " not in open(f"/proc/{child}/task/{tid}/stat").read(): time.sleep(0.01)
os.write(1, f"{child} {survivor}".encode())
sys.stdin.read()`;

test('finds the live thread behind many zombie threads with a bounded number of cheap reads', async () => {
  const tracer = spawn('/usr/bin/python3', ['-c', ZOMBIE_THREADS], { stdio: ['pipe', 'pipe', 'inherit'] });
  try {
    const [line] = (await once(tracer.stdout, 'data')) as [Buffer];
    const [outerPid = 0, survivor] = line.toString().split(' ').map(Number);
    const process = { outerPid, stat: readStat(outerPid) } as NodeProcess;
    const open = jest.spyOn(fs, 'openSync');
    expect(liveThreadOf(process)).toBe(survivor);
    const paths = open.mock.calls.map(([path]) => String(path));
    open.mockRestore();
    expect(paths).toHaveLength(1 + 128);
    expect(paths.filter((path) => !path.startsWith(`/proc/${outerPid}/`))).toEqual([]);
    expect(searchLiveThread(outerPid).isComplete).toBe(false);
  } finally {
    tracer.stdin.end();
    await once(tracer, 'close');
  }
});
