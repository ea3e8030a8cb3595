// Tests that a process cannot evade the checks before a freeze by ending its main thread. Such a process looks like a
// zombie, until another thread calls execve(2) and so revives the process with the same PID and start time.
import { spawn, type ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { checkCgroups, checkForLandlock } from '../../agent/migration/source/hidden-confinement';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { ProcessTable } from '../../agent/platform/linux/process-table';
import { SleepTimes } from '../../agent/platform/linux/sleep-times';
import { NATIVE_DIRECTORY } from '../helpers/cluster-port';
import { eventually } from '../helpers/eventually';

// Each line of input advances the worker by one step.
const WORKER = `
import ctypes, os, threading
def revive(): os.read(0, 1); os.execlp("cat", "cat")
os.write(1, b"%d" % os.getpid()); os.read(0, 1)
threading.Thread(target=revive).start(); ctypes.CDLL(None).syscall(60, 0) # exit(2)`;
// The worker has another group than the tree's root, so the dump cannot check the worker.
const CONFINE = `setpriv --regid 4711 --clear-groups python3 ${join(__dirname, '../fixtures/confine.py')} landlock`;

let tree: ChildProcess;
let workerPid: number;
let table: ProcessTable;

const agent = (): never =>
  ({ table, nativeDirectory: NATIVE_DIRECTORY, sleepTimes: new SleepTimes() }) as never;
const root = (): never => table.byOuterPid(tree.pid ?? 0) as never;

async function advanceTo(state: string): Promise<void> {
  tree.stdin?.write('\n');
  await eventually(
    () => Promise.resolve(readStat(workerPid)?.state),
    (found) => found === state,
  );
}

beforeEach(async () => {
  tree = spawn('sh', ['-c', `${CONFINE} /usr/bin/python3 -c "$0"; exit`, WORKER], { cwd: '/' });
  workerPid = Number(await new Promise((resolve) => tree.stdout?.once('data', resolve)));
  table = new ProcessTable(NATIVE_DIRECTORY, 1);
  table.refresh();
});
afterEach(async () => {
  tree.stdin?.end();
  await new Promise((resolve) => tree.once('close', resolve));
});

test('does not count a process as probed for Landlock if its main thread had exited', async () => {
  await advanceTo('Z');
  const recheck = await checkForLandlock(agent(), root());
  await advanceTo('S');
  expect(recheck).toThrow(/Landlock/);
});

test('does not skip the cgroup of a process whose main thread has exited', async () => {
  await advanceTo('Z');
  table.refresh();
  await expect(checkCgroups(agent(), root())).rejects.toThrow(/main thread/);
});
