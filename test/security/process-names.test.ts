// Security tests for the names that users choose: of processes, files and mount points. The kernel escapes a
// newline in such a name, but not the other characters at which JavaScript's `^` and `$` match. Needs no lab.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readSecurityContext } from '../../agent/platform/linux/proc/confinement';
import { treeUser } from '../../agent/platform/linux/proc/credentials';
import * as proc from '../../agent/platform/linux/proc/proc';
import { readProcessSnapshot } from '../../agent/platform/linux/proc/process-snapshot';
import { readSignals } from '../../agent/platform/linux/proc/threads';
import { readViewText } from '../../agent/platform/linux/proc/view-files';
import { kernelCredentials } from '../../agent/platform/native/program-credentials';
import { ownerOf } from '../../agent/api/procfs/rewrite';

// Sets no_new_privs, and then takes each line of its input as the name of both its threads.
const PROGRAM = `import ctypes, sys, threading, time
libc = ctypes.CDLL(None); libc.prctl(38, 1, 0, 0, 0)
other = threading.Thread(target=time.sleep, args=[600]); other.start()
while name := sys.stdin.buffer.readline():
    open(f'/proc/self/task/{other.native_id}/comm', 'wb', 0).write(name[:-1])
    libc.prctl(15, name[:-1]); print(flush=True)`;

let child: ChildProcess;

beforeAll(() => void (child = spawn('python3', ['-c', PROGRAM])));
afterAll(() => void child.kill('SIGKILL'));

/** Renames the child, and returns everything that the agent derives from the child's status file. */
async function factsUnderName(name: string): Promise<unknown> {
  child.stdin?.write(`${name}\n`);
  await once(child.stdout as NodeJS.ReadableStream, 'data');
  const pid = child.pid ?? 0;
  const snapshot = readProcessSnapshot(pid);
  const { uid, nsPids, tracerPid } = proc.readStatus(pid) ?? {};
  return [
    { uid, nsPids, tracerPid },
    snapshot && kernelCredentials(snapshot, { uid: 0, gid: 0, pid }),
    treeUser([proc.readStatusText(pid) ?? '']),
    treeUser(proc.readThreadStatuses(pid)),
    proc.readFileCredentials(pid),
    proc.readTracer(pid),
    proc.readThreadGroup('self', pid),
    readSecurityContext(pid),
    readSignals(pid, pid)?.innerTid,
    ownerOf(readViewText(pid, 'status') ?? ''),
  ];
}

test.each([
  '\rGroups:\t6 42',
  '\rUid:\t7\t7\t7\t7',
  '\rNoNewPrivs:\t0',
  '\rNSpid:\t1\t2',
  '\rTgid:\t1',
  'TracerPid:7',
])('the process name %j forges no field of the status file', async (name) => {
  const honest = await factsUnderName('honest');
  expect(await factsUnderName(name)).toEqual(honest);
});

test.each(['\r', '\u2028'])('%j in a path forges no mapping and no mount', (separator) => {
  const path = `/tmp/a${separator}3-4 r--p 0 08:01 9 /etc/shadow`;
  expect(proc.parseMaps(`1-2 r--p 0 08:01 7 ${path}\n`, 1).map((map) => map.path)).toEqual([path]);
  const mounts = proc.parseMounts(`7 1 0:9 / /tmp/a${separator}8 rw - fuse b${separator}c rw\n`);
  expect([...mounts]).toEqual([[7, expect.objectContaining({ path: `/tmp/a${separator}8`, type: 'fuse' })]]);
});
