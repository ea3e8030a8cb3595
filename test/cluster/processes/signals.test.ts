// Tests that a migrated program receives every signal sent on its home node exactly as a local program does,
// including the sender's PID and UID and the sigqueue value. The first three tests compare the output of two
// runs, with and without migrations.
import { mkdirSync, writeFileSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import { compileFixture, migrateTo, pidOf, scratchDirectory } from '../../helpers/migration';
import { sample } from '../../helpers/sample';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
let lab: Lab;
let runs = 0;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

// argv: fixture executable, directory, "moves" or "stays", and the mode "open", "blocked" or "stops". Prints
// the fixture's output with the driver's PID replaced by S.
const DRIVER = `
import ctypes, os, select, subprocess, sys, time
fixture, directory, moves, mode = sys.argv[1:5]
libc = ctypes.CDLL(None)
child = subprocess.Popen([fixture, directory] + ([mode] if mode == "blocked" else []), stdout=subprocess.PIPE, bufsize=0)
pid = child.pid
ALL = [n for n in range(1, 65) if n not in (9, 19)]
def say(line):
    print(line.replace(" %d " % os.getpid(), " S "), flush=True)
def move(node):
    if moves == "moves": subprocess.run(["migrate", str(pid), node], check=True)
def touch(name): open(directory + "/" + name, "w").close()
def take():
    if not select.select([child.stdout], [], [], 20)[0]: say("NOTHING"); sys.exit(1)
    line = child.stdout.readline().decode().strip()
    say(line)
    return line
def kill(number): libc.kill(pid, number)
def tgkill(number): libc.syscall(234, pid, pid, number)
def queue(number, value): libc.sigqueue(pid, number, ctypes.c_void_p(value))
while not os.path.exists(directory + "/ready"): time.sleep(0.01)
if mode == "open":
    for node in ("n2", "n1"):
        move(node)
        for number in ALL: kill(number); take()
        for number in ALL: queue(number, 1000 + number); take()
        for number in (1, 10, 34, 64): tgkill(number); take()
        os.setresuid(1000, 0, 0); kill(10); take(); queue(12, 7); take(); os.setresuid(0, 0, 0)
elif mode == "stops":
    def stopped():
        _, status = os.waitpid(pid, os.WUNTRACED)
        return os.WIFSTOPPED(status) and os.WSTOPSIG(status)
    def state(): return subprocess.run(["krgps", "--no-headers", "-o", "stat", "-p", str(pid)], capture_output=True).stdout.decode().strip()[:1]
    for node in ("n2", "n3", "n1", "n2"):
        kill(19); say("stopped by %d" % stopped())
        move(node)
        kill(18); take(); kill(10); take()
    for n in range(3):
        kill(19); say("stopped by %d" % stopped())
        while state() != "T": time.sleep(0.01)
        kill(18); take(); kill(10); take()
    for n in range(20):
        kill(19)
        if n % 3: say("stopped by %d" % stopped())
        time.sleep(n % 10 * 0.025)
        kill(18); take(); kill(10); take()
else:
    def some(base):
        for n in range(3):
            for number in (60, 34, 33, 32): queue(number, base + n)
            queue(10, base + n)
        kill(12); kill(17); tgkill(1); tgkill(34); kill(35)
    some(100)
    move("n2")
    some(200)
    move("n3")
    some(300)
    move("n1")
    kill(64); take()
    touch("open")
    while take() != "opened": pass
touch("stop")
for line in child.stdout: say(line.decode().strip())
say("status %d" % child.wait())`;

async function linesOf(variant: 'moves' | 'stays', mode: 'open' | 'blocked' | 'stops'): Promise<string[]> {
  const fixture = compileFixture('signals', scratch.path);
  const directory = `${scratch.path}/${++runs}`;
  mkdirSync(directory);
  const done = await lab.exec('n1', ['/usr/bin/python3', '-c', DRIVER, fixture, directory, variant, mode], {
    timeoutMs: 60_000,
  });
  expect(done.stderr).toBe('');
  return done.stdout.trim().split('\n');
}

test('delivers signals 1 to 64 from kill, sigqueue and tgkill, also from another user', async () => {
  const local = await linesOf('stays', 'open');
  expect(local).toHaveLength(2 * (62 + 62 + 4 + 2) + 1);
  expect(local).toContain('34 -1 S 0 1034');
  expect(local).toContain('10 0 S 1000 -');
  expect(await linesOf('moves', 'open')).toEqual(local);
});

test('keeps blocked pending signals across three migrations, in order and without duplicates', async () => {
  const local = await linesOf('stays', 'blocked');
  expect(local.filter((line) => line.startsWith('60 '))).toEqual(
    [100, 101, 102, 200, 201, 202, 300, 301, 302].map((value) => `60 -1 S 0 ${value}`),
  );
  expect(await linesOf('moves', 'blocked')).toEqual(local);
});

test('reports each stop to the parent and delivers each SIGCONT once, whatever the timing', async () => {
  const local = await linesOf('stays', 'stops');
  expect(local).toHaveLength(4 + 3 + 13 + 2 * 27 + 1);
  expect(await linesOf('moves', 'stops')).toEqual(local);
});

// argv: fixture executable, then delays in milliseconds after the freeze. For each delay, migrates the
// fixture and sends SIGTERM to its processes, which are blocked in different system calls. Prints the calls
// that were not interrupted, and any unexpected exit status.
const INTERRUPTER = `
import os, subprocess, sys, time
def state(pid): return open("/proc/%d/stat" % pid).read().rsplit(")", 1)[1].split()[0]
for moment in map(int, sys.argv[2:]):
    program = subprocess.Popen([sys.argv[1]], stdout=subprocess.PIPE, bufsize=0)
    kinds = {}
    for line in program.stdout:
        if line == b"ready\\n": break
        pid, kind = line.split(); kinds[int(pid)] = kind.decode()
    while any(state(pid) != "S" for pid in kinds): time.sleep(0.01) # until all are blocked
    moving = subprocess.Popen(["migrate", str(program.pid), "n2"])
    while "/freeze/" not in open("/proc/%d/cgroup" % program.pid).read() and moving.poll() is None: time.sleep(0.0005)
    time.sleep(moment / 1000)
    for pid in kinds: os.kill(pid, 15)
    moving.wait()
    try:
        if program.wait(60) != 0: print(moment, "status", program.returncode, flush=True)
    except subprocess.TimeoutExpired:
        print(moment, *[kind for pid, kind in kinds.items() if os.path.exists("/proc/%d" % pid)], flush=True)
        for pid in [program.pid, *kinds]: subprocess.run(["kill", "-KILL", str(pid)])
        program.wait()`;

// argv: delays in milliseconds after the freeze. For each delay, migrates a stopped program and sends
// SIGCONT. Prints the delays for which the program stayed stopped.
const CONTINUER = `
import os, subprocess, sys, time
for moment in map(int, sys.argv[1:]):
    program = subprocess.Popen(["sleep", "600"])
    os.kill(program.pid, 19); os.waitpid(program.pid, os.WUNTRACED)
    moving = subprocess.Popen(["migrate", str(program.pid), "n2"], stderr=subprocess.DEVNULL)
    while "/freeze/" not in open("/proc/%d/cgroup" % program.pid).read() and moving.poll() is None: time.sleep(0.0005)
    time.sleep(moment / 1000)
    os.kill(program.pid, 18)
    moving.wait()
    program.terminate() # SIGTERM stays pending while the program is stopped
    try: program.wait(60)
    except subprocess.TimeoutExpired: print(moment, flush=True); program.kill()`;

test('continues a stopped program that receives SIGCONT at any point of its migration', async () => {
  const delaysMs = Array.from({ length: 25 }, (_unused, index) => String(5 * index));
  const done = await lab.exec('n1', ['/usr/bin/python3', '-c', CONTINUER, ...sample(delaysMs, 5)], {
    timeoutMs: 600_000,
  });
  expect(done.stderr + done.stdout).toBe('');
}, 600_000);

test('interrupts a blocking system call when a signal arrives at any point of a migration', async () => {
  const delaysMs = Array.from({ length: 200 }, (_unused, index) => String(3 * index));
  const fixture = compileFixture('interrupted', scratch.path);
  const done = await lab.exec(
    'n1',
    ['/usr/bin/python3', '-c', INTERRUPTER, fixture, ...sample(delaysMs, 3)],
    {
      timeoutMs: 1_500_000,
    },
  );
  expect(done.stdout).toBe('');
}, 1_500_000);

test('delivers exactly one signal for a timer that expires during the dump', async () => {
  const stop = `${scratch.path}/timers-end`;
  const running = lab.exec('n1', [compileFixture('timers', scratch.path), stop], { timeoutMs: 100_000 });
  const pid = await pidOf(lab, 'timers');
  const script = `for node in n2 n3 n1; do migrate --mode copy ${pid} $node || exit; done`;
  expect(await lab.exec('n1', ['sh', '-c', script], { timeoutMs: 80_000 })).toMatchObject({
    code: 0,
    stderr: '',
  });
  writeFileSync(stop, '');
  expect(await running).toMatchObject({ code: 0, stdout: '' });
});

test('interrupts a blocking system call when a timer expires during the restore', async () => {
  const running = lab.spawn('n1', [compileFixture('alarms', scratch.path)], { stdin: '' });
  await running.waitForOutput(/ready/);
  const { stdout: pid } = await lab.exec('n1', ['pgrep', '--oldest', '--exact', 'alarms']);
  for (const node of ['n2', 'n3', 'n1']) await migrateTo(lab, Number(pid), node);
  await lab.exec('n1', ['kill', pid.trim()]);
  expect(await running.result()).toMatchObject({ code: 0, stdout: 'ready\n' });
});
