// Tests that a process cannot evade the checks for confinement by ending its main thread. Such a process looks like a
// zombie, until another thread calls execve(2) and so revives the process with the same PID and start time.
import { spawn, type ChildProcess } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkCgroups, checkForLandlock } from '../../agent/migration/source/hidden-confinement';
import { CallerCheck } from '../../agent/migration/trees/caller-check';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { devicesPathIn } from '../../agent/platform/linux/device-cgroup';
import { hasDetachedRoot } from '../../agent/platform/linux/proc/exec-locked-entries';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { ProcessTable } from '../../agent/platform/linux/process-table';
import { SleepTimes } from '../../agent/platform/linux/sleep-times';
import { createCgroupProbe } from '../../agent/platform/native/confinement-probe';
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
let closed: Promise<unknown>;
let workerPid: number;
let table: ProcessTable;

const agent = (): never =>
  ({
    table,
    cgroups: new Cgroups(),
    nativeDirectory: NATIVE_DIRECTORY,
    sleepTimes: new SleepTimes(),
  }) as never;
const root = (): never => table.byOuterPid(tree.pid ?? 0) as never;

async function advanceTo(state: string): Promise<void> {
  tree.stdin?.write('\n');
  await eventually(
    () => Promise.resolve(readStat(workerPid)?.state),
    (found) => found === state,
  );
}

async function endTree(): Promise<void> {
  tree.stdin?.end();
  await closed;
}

beforeEach(async () => {
  tree = spawn('sh', ['-c', `${CONFINE} /usr/bin/python3 -c "$0"; exit`, WORKER], { cwd: '/' });
  closed = new Promise((resolve) => tree.once('close', resolve));
  workerPid = Number(await new Promise((resolve) => tree.stdout?.once('data', resolve)));
  table = new ProcessTable(NATIVE_DIRECTORY, 1);
  table.refresh();
});
afterEach(endTree);

test('does not count a process as probed for Landlock if its main thread had exited', async () => {
  await advanceTo('Z');
  const recheck = await checkForLandlock(agent(), root());
  await advanceTo('S');
  expect(recheck).toThrow(/Landlock/);
});

test('does not take a process without a main thread for one with a normal root directory', async () => {
  expect(hasDetachedRoot(workerPid)).toBe(false);
  await advanceTo('Z');
  expect(hasDetachedRoot(workerPid)).toBe(true);
});

test("does not exempt UID 0 from the limits per user while the process's capabilities are unknown", async () => {
  const limitsUid = (): number =>
    new CallerCheck(agent()).identify({ uid: 0, pid: workerPid } as never).limitsUid;
  await advanceTo('Z');
  expect(limitsUid()).not.toBe(0);
});

const DEVICES = '/sys/fs/cgroup/devices';
if (!existsSync(DEVICES)) console.warn('krg-skip-ok: this machine has no cgroup v1 controller for devices');

(existsSync(DEVICES) ? test : test['skip'])(
  'does not trust the v1 cgroup that the kernel shows for an exited main thread',
  async () => {
    const own = join(DEVICES, devicesPathIn(readFileSync('/proc/self/cgroup', 'utf8')) ?? '');
    const cgroup = mkdtempSync(join(own, 'krg-test-'));
    try {
      writeFileSync(join(cgroup, 'devices.deny'), 'c 1:7 rwm');
      writeFileSync(join(cgroup, 'cgroup.procs'), String(workerPid));
      await advanceTo('Z');
      expect(await createCgroupProbe(agent())(workerPid)).toEqual({ error: 'its main thread has exited' });
      expect(await checkCgroups(agent(), [table.byOuterPid(workerPid) as never])).toEqual([]);
    } finally {
      await endTree();
      rmdirSync(cgroup);
    }
  },
);
