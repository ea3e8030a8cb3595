// Tests that a confined service with UID 0 and no capabilities cannot reach the node's files through /proc/PID/root
// of a helper that keeps UID 0 and drops its capabilities. Needs no lab.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { probeArguments } from '../helpers/confinement-probe';
import { eventually } from '../helpers/eventually';

const NATIVE = join(__dirname, '../../native/build');

const readProc = (pid: number | undefined, name: string): string =>
  readFileSync(`/proc/${pid}/${name}`, 'latin1');
const capabilitiesOf = (pid: number | undefined): string | undefined =>
  /^CapPrm:\t(.*)$/m.exec(readProc(pid, 'status'))?.[1];

test('a helper without capabilities hides its root directory', async () => {
  const helper = spawn(join(NATIVE, 'krg-criu-worker'), [
    '--user',
    'root',
    '--',
    'sh',
    '-c',
    'exec sleep 60',
  ]);
  try {
    await eventually(
      () => Promise.resolve(capabilitiesOf(helper.pid)),
      (capabilities) => Number(capabilities) === 0,
      30_000,
    );
    const service = ['--bounding-set=-all', '--inh-caps=-all', 'ls', `/proc/${helper.pid}/root/etc`];
    expect(spawnSync('setpriv', service, { encoding: 'utf8' }).stderr).toMatch(/Permission denied/);
  } finally {
    helper.stdin.end();
  }
});

// The outsider is the process against which krg-confinement tests a thread's ptrace access, and must be dumpable.
// The outsider remains a zombie while the helper waits for the probed thread, which is blocked
// in vfork and so cannot stop.
test("the outsider of the Landlock probe keeps the capabilities of root's process", async () => {
  const program = `import ctypes
libc = ctypes.CDLL(None)
if libc.syscall(56, 0x4000 | 17, 0, 0, 0, 0) == 0: print(flush=True); libc.getchar()`; // CLONE_VFORK | SIGCHLD
  const probed = spawn('/usr/bin/python3', ['-c', program]);
  await once(probed.stdout, 'data');
  const helper = spawn(join(NATIVE, 'krg-confinement'), probeArguments('landlock', probed.pid));
  try {
    const findOutsider = (): number => Number(readProc(helper.pid, `task/${helper.pid}/children`));
    await eventually(
      () => Promise.resolve(findOutsider()),
      (pid) => pid > 0 && readProc(pid, 'status').includes('zombie'),
      30_000,
    );
    expect(capabilitiesOf(findOutsider())).toBe(capabilitiesOf(probed.pid));
  } finally {
    probed.stdin.end();
  }
});

test("the outsider of a service without capabilities does not lead to the node's root directory", () => {
  // A tracer holds the outsider at its exit, so that the service need not win a race.
  const program = `import ctypes, os, subprocess, sys
libc = ctypes.CDLL(None)
TRACEME, CONT, SETOPTIONS, TRACE_FORK_AND_EXIT, EVENT_EXIT = 0, 7, 0x4200, 0x42, 6
service = subprocess.Popen(["setpriv", "--bounding-set=-all", "sh", "-c", "echo; read pid; ls -a /proc/$pid/root/ /proc/$pid/cwd/.."], stdin=-1, stdout=-1)
service.stdout.readline()
start_ticks = open(f"/proc/{service.pid}/stat").read().split()[21]
helper = subprocess.Popen([sys.argv[1], "landlock", f"{service.pid}@{start_ticks}/0", str(service.pid)], preexec_fn=lambda: libc.ptrace(TRACEME, 0, 0, 0))
while (stop := os.wait())[1] >> 16 != EVENT_EXIT:
    libc.ptrace(SETOPTIONS, stop[0], 0, TRACE_FORK_AND_EXIT)
    libc.ptrace(CONT, stop[0], 0, 0)
print(*(name for name in service.communicate(b"%d\\n" % stop[0])[0].decode().split() if name[0] != "/"))
helper.kill()`;
  const args = ['-c', program, join(NATIVE, 'krg-confinement')];
  expect(spawnSync('/usr/bin/python3', args, { encoding: 'utf8' }).stdout).toBe('. .. . ..\n');
});
