// Tests that root does not act on a later holder of a PID, in the cases where a user decides how long the gap
// between root's check and root's action lasts. Needs no lab.
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { Cgroups } from '../../agent/platform/linux/cgroups';
import { readStat } from '../../agent/platform/linux/proc/proc';
import { probeArguments } from '../helpers/confinement-probe';
import { scratchDirectory } from '../helpers/scratch';

const native = join(__dirname, '../../native/build');
const scratch = scratchDirectory();
const program = join(scratch.path, 'reused-pid');

beforeAll(() => {
  const sources = [
    'test/fixtures/reused-pid.c',
    'native/guests/shim/guest.c',
    'native/migration/criu/user-credentials.c',
    'native/base/files/text-files.c',
  ];
  // The linker drops the other functions of these files, together with their dependencies.
  const options = [
    '-D_GNU_SOURCE',
    '-Inative',
    '-Inative/build',
    '-ffunction-sections',
    '-fdata-sections',
    '-Wl,--gc-sections',
  ];
  execFileSync('gcc', [...options, '-o', program, ...sources], { cwd: join(__dirname, '../..') });
}, 60_000);
afterAll(() => scratch.remove());

test.each([
  ['kill', 'kept', 'nice 0, SIGKILL'],
  ['kill', 'reused', 'nice 0, SIGTERM'],
  ['renice', 'kept', 'nice 19, SIGTERM'],
  ['renice', 'reused', 'nice 0, SIGTERM'],
])('%s of a PID that is %s during the check leaves its holder with %s', (action, reuse, expected) => {
  const inOwnNamespace = ['--pid', '--fork', '--mount-proc', program, action, reuse];
  expect(execFileSync('unshare', inOwnNamespace, { encoding: 'utf8' })).toBe(expected);
});

// Runs as the init process of a PID namespace. Prints the fate of the process that takes the lost PID.
const FAILED_INJECTION = `import ctypes, os, signal, subprocess, sys
injector, library, lost, outer, inner = sys.argv[1:]
original = subprocess.Popen(['sleep', '60'])
open(inner, 'w').write(str(original.pid))
options = ['--holder', inner] if lost == 'holder' else []
injection = subprocess.Popen([injector, '--pid', str(original.pid), '--procs', outer, *options, '--exec', '/missing', '--', 'x'],
    env={'LD_PRELOAD': library, 'LOST': lost}, stdout=-1, stderr=-3)
pid = ctypes.c_int(int(injection.stdout.readline()))
os.waitpid(injection.pid, os.WUNTRACED)
os.waitpid(pid.value, 0)
arguments = (ctypes.c_uint64 * 10)(0, 0, 0, 0, signal.SIGCHLD, 0, 0, 0, ctypes.addressof(pid), 1)
if ctypes.CDLL(None).syscall(435, arguments, 80) == 0: signal.pause()
injection.send_signal(signal.SIGCONT)
injection.wait()
is_moved = str(pid.value) in open(inner).read().split()
os.kill(pid.value, signal.SIGTERM)
print('moved' if is_moved else 'not moved', signal.Signals(os.waitpid(pid.value, 0)[1]).name, end='')`;

test.each(['holder', 'original'])(
  "krg-inject's rollback neither kills nor moves a later holder of the %s's PID",
  (lost) => {
    const library = join(scratch.path, 'pause-injector.so');
    execFileSync('gcc', ['-shared', '-fPIC', '-o', library, join(__dirname, '../fixtures/pause-injector.c')]);
    const outer = new Cgroups().pathOf(process.pid) ?? '';
    const inner = join(outer, `krg-test-${process.pid}-${lost}`);
    mkdirSync(inner);
    try {
      const procs = [outer, inner].map((path) => join(path, 'cgroup.procs'));
      const script = ['python3', '-c', FAILED_INJECTION, join(native, 'krg-inject'), library, lost, ...procs];
      const inOwnNamespace = ['--pid', '--fork', '--mount-proc', '--kill-child', ...script];
      expect(execFileSync('unshare', inOwnNamespace, { encoding: 'utf8', timeout: 50_000 })).toBe(
        'not moved SIGTERM',
      );
    } finally {
      Cgroups.remove(inner);
    }
  },
  60_000,
);

describe("with a thread of another process at the checked process's ID", () => {
  const THREADED =
    'import sys, threading; threading.Thread(target=sys.stdin.read).start(); print(flush=True)';
  let [pid, tid] = [0, 0];
  let stop: () => void;
  beforeEach(async () => {
    const other = spawn('/usr/bin/python3', ['-c', THREADED]);
    stop = () => other.kill('SIGKILL');
    await once(other.stdout, 'data');
    [pid = 0, tid = 0] = readdirSync(`/proc/${other.pid}/task`).map(Number);
  });
  afterEach(() => stop());

  test('krg-confinement injects no call into the thread', () => {
    const probe = (owner: number): number | null =>
      spawnSync(join(native, 'krg-confinement'), probeArguments('landlock', owner, tid)).status;
    expect([probe(pid), probe(process.pid)]).toEqual([0, 1]);
  });

  test("a move between cgroups takes the thread's process out of the cgroup again", () => {
    const cgroups = new Cgroups();
    const origin = cgroups.pathOf(pid) ?? '';
    const destination = join(origin, `krg-test-${pid}`);
    const startTicks = readStat(tid)?.startTicks ?? 0;
    const starts = [startTicks, startTicks - 1]; // the ID changes hands during the write
    const expected = {
      outerPid: tid,
      get startTicks() {
        return starts.shift() ?? 0;
      },
    };
    mkdirSync(destination);
    try {
      expect(Cgroups.tryAdd(destination, expected)).toBe(false);
      expect(cgroups.pathOf(pid)).toBe(origin);
    } finally {
      Cgroups.add(origin, pid);
      Cgroups.remove(destination);
    }
  });
});
