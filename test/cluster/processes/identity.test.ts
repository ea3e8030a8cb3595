// Tests that an ordinary user's program keeps its identity across migrations: its parent, group and session,
// the statuses of its unreaped children, the thread that receives a signal, and the remaining time of its waits.
// Also tests the documented exceptions: CPU-time clocks and the start time.
import { release } from 'node:os';
import { eventually } from '../../helpers/eventually';
import type { Lab } from '../../helpers/lab';
import { refusalText } from '../../helpers/refusal-matchers';
import { sharedLab } from '../../helpers/shared-lab';

const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(() => lab.stop());

function isKernelAtLeast(major: number, minor: number): boolean {
  return release().localeCompare(`${major}.${minor}`, 'en', { numeric: true }) >= 0;
}

// Helpers for a driver, which stays on n1. start() runs Python code in a child whose streams are pipes.
const PRELUDE = `
import os, signal, subprocess, sys, time
def start(code, *prefix, **options):
    return subprocess.Popen([*prefix, sys.executable, "-uSc", "import os, signal, sys, time\\n" + code],
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1, **options)
def read(child): return child.stdout.readline().strip()
def ask(child): child.stdin.write("\\n"); return read(child)
def move(child, *nodes):
    for node in nodes: subprocess.run(["migrate", str(child.pid), node], check=True)
def until(condition):
    while not condition(): time.sleep(0.005)
def text(path):
    with open(path) as file: return file.read()
`;

async function drive(driver: string, prefix: readonly string[] = AS_USER): Promise<string[]> {
  const command = [...prefix, '/usr/bin/python3', '-uc', PRELUDE + driver];
  const { stdout, stderr } = await lab.exec('n1', command, { cwd: '/', timeoutMs: 110_000 });
  expect(stderr).toBe('');
  return stdout.trim().split('\n');
}

test('keeps the status and the name of each unreaped child across two migrations', async () => {
  const lines = await drive(`
child = start("""
import resource
resource.setrlimit(resource.RLIMIT_CORE, (1, 1)) # also prevents a dump to a pipe
def zombie(how):
    pid = os.fork()
    if pid == 0: os._exit(how) if how >= 0 else os.kill(os.getpid(), -how)
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    return pid
zombies = [zombie(how) for how in (0, 3, 128, 255, -9, -15, -11, -40)]
print("ready"); input()
print(*{open(f"/proc/{pid}/comm").read().strip() for pid in zombies})
print(*[os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) for pid in zombies])""")
read(child); move(child, "n2", "n3"); print(ask(child)); print(read(child)); child.wait()`);
  expect(lines).toEqual(['python3', '0 3 128 255 -9 -15 -11 -40']);
}, 120_000);

test('refuses a process whose unreaped child has dumped core', async () => {
  const [hasDumped, error] = await drive(`
import tempfile
with tempfile.TemporaryDirectory() as directory:
    child = start("""
pid = os.spawnlp(os.P_NOWAIT, "sh", "sh", "-c", "ulimit -c $(ulimit -Hc); kill -ABRT $$")
print(os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT).si_code == os.CLD_DUMPED); input()""", cwd=directory)
    print(read(child))
    print(subprocess.run(["migrate", str(child.pid), "n2"], stderr=subprocess.PIPE, text=True).stderr)
    ask(child); child.wait()`);
  // The machine's settings decide whether a core is dumped.
  if (hasDumped === 'True') expect(error).toMatch(refusalText('zombie-dumped-core'));
  else expect(error).toBeUndefined();
}, 120_000);

// Python runs a handler only in the main thread, whose sleep must therefore be interrupted. SCHED_BATCH
// lets the other threads run first after the restore.
test('gives a signal that arrives during the freeze to the main thread of several', async () => {
  const lines = await drive(`
root = subprocess.check_output(["findmnt", "-nt", "cgroup2", "-o", "TARGET"], text=True).split()[0]
def is_frozen(pid):
    try: return "frozen 1" in text(root + text(f"/proc/{pid}/cgroup").split("0::")[1].strip() + "/cgroup.events")
    except OSError: return False
for delay in (0, 0, 0, 0.1):
    child = start("""
import faulthandler, threading
signal.signal(signal.SIGTERM, lambda *_: os._exit(3))
faulthandler.register(signal.SIGTERM, sys.stdout, all_threads=False, chain=True) # prints the receiver's stack
for _ in range(8): threading.Thread(target=time.sleep, args=(1000,)).start()
os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
print("ready"); time.sleep(1000)""")
    read(child); until(lambda: text(f"/proc/{child.pid}/syscall").startswith("230 "))
    moving = subprocess.Popen(["migrate", str(child.pid), "n2"], stderr=subprocess.DEVNULL)
    while not is_frozen(child.pid) and moving.poll() is None: time.sleep(0.0005)
    time.sleep(delay); child.terminate(); moving.wait()
    try: print(child.wait(20), "main" if "<module>" in child.stdout.read() else "other")
    except subprocess.TimeoutExpired: print("ignored"); child.kill(); break`);
  expect(lines).toEqual(['3 main', '3 main', '3 main', '3 main']);
}, 120_000);

// A failpoint delays the dump until the signal is pending. Thousands of threads would keep the machine busy for
// 15 s, so only the unit tests of image-signals.ts and criu.ts cover that size.
test('gives a signal that arrives during the freeze to the main thread of 300, and keeps every thread', async () => {
  const failpoint = '/run/krg/failpoints/source-frozen';
  const driver = `
child = start("""
import ctypes
libc, threads = ctypes.CDLL(None), [ctypes.c_ulong() for _ in range(300)]
semaphore, attributes = (ctypes.c_long * 4)(), (ctypes.c_long * 8)()
libc.sem_init(semaphore, 0, 0); libc.pthread_attr_init(attributes); libc.pthread_attr_setstacksize(attributes, 65536)
for thread in threads: assert libc.pthread_create(ctypes.byref(thread), attributes, libc.sem_wait, semaphore) == 0
signal.signal(signal.SIGTERM, signal.default_int_handler)
os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
try: print("ready"); time.sleep(1000)
except KeyboardInterrupt: print("interrupted")
input()
for thread in threads: libc.sem_post(semaphore)
result = (ctypes.c_int * 2)() # sem_wait fails in a thread that runs the handler
print(sum(libc.pthread_join(thread, result) == 0 and result[0] == 0 for thread in threads), "undisturbed")""", *${JSON.stringify(AS_USER)})
read(child); until(lambda: text(f"/proc/{child.pid}/syscall").startswith("230 "))
with open("${failpoint}", "w") as file: file.write("pause")
moving = subprocess.Popen(["migrate", str(child.pid), "n2"])
until(lambda: os.path.exists("${failpoint}.reached") or moving.poll() is not None)
child.terminate(); os.remove("${failpoint}")
print(moving.wait(), read(child)); print(ask(child), child.wait())`;
  const lines = await drive(driver, []).finally(() => lab.output('n1', ['rm', '-f', failpoint]));
  expect(lines).toEqual(['0 interrupted', '300 undisturbed 0']);
}, 120_000);

// The kernel has no setter for either value; see "Not preserved and not detected" in docs/reference/limitations.md.
test('restarts the CPU-time clocks, also of reaped children, and lets the clocks advance again', async () => {
  const lines = await drive(`
child = start("""
import resource
def read_clocks():
    return dict(process=time.process_time(), thread=time.thread_time(), times=sum(os.times()[:2]),
                getrusage=sum(resource.getrusage(resource.RUSAGE_SELF)[:2]), children=sum(os.times()[2:4]))
def compute(seconds):
    end = time.process_time() + seconds
    while time.process_time() < end: pass
def compute_in_child(seconds):
    if os.fork() == 0: compute(seconds); os._exit(0)
    os.wait()
compute(1); compute_in_child(0.3); before = read_clocks()
print("ready"); input(); after = read_clocks()
print(*(name for name in before if 0 <= after[name] < before[name]))
compute(0.05); compute_in_child(0.05)
print(*(name for name, later in read_clocks().items() if later > after[name]))""")
read(child); move(child, "n2"); print(ask(child)); print(read(child)); child.wait()`);
  const allClocks = 'process thread times getrusage children';
  expect(lines).toEqual([allClocks, allClocks]);
}, 120_000);

test('shows a guest the time of the migration as its start time, and keeps the start time at home', async () => {
  const lines = await drive(`
def start_ticks(pid): return int(text(f"/proc/{pid}/stat").split()[21])
child = start("""
def now_ticks(): return int(time.clock_gettime(time.CLOCK_BOOTTIME) * os.sysconf("SC_CLK_TCK"))
def start_ticks(): return int(open("/proc/self/stat").read().split()[21])
while (before := now_ticks()) <= start_ticks(): time.sleep(0.01)
print("ready"); input(); print(before <= start_ticks() <= now_ticks()); input()""")
read(child); at_home = start_ticks(child.pid); move(child, "n2")
print(ask(child), start_ticks(child.pid) == at_home); ask(child); child.wait()`);
  expect(lines).toEqual(['True True']);
}, 120_000);

const REPORTS_PARENT = `
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2]); print(os.getppid())
while input() == "":
    info = signal.sigwaitinfo([signal.SIGUSR2])
    print(os.getppid(), info.si_pid, info.si_uid)
sys.exit(7)`;

test('keeps the parent of several children on one node, whether they migrate or start there', async () => {
  const lines = await drive(`
code = """${REPORTS_PARENT}"""
children = [start(code), start(code), start(code, "krgrun", "--node", "n2")]
def say(line): print(line.replace(str(os.getpid()), "parent"))
def check():
    for child in children: child.send_signal(signal.SIGUSR2); say(ask(child))
for child in children: say(read(child))
for child in children[:2]: move(child, "n2")
check()
for child in children: move(child, "n3")
check()
for child in children: child.stdin.write("end\\n"); print(child.wait())`);
  const times = (count: number, line: string): string[] => Array.from({ length: count }, () => line);
  expect(lines).toEqual([...times(3, 'parent'), ...times(6, 'parent parent 51000'), ...times(3, '7')]);
}, 120_000);

// descend() continues the driver in a child process, while the caller waits for that child.
const RELATIVES = `
def descend():
    if pid := os.fork(): os._exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
REPORTS_IDS = "while line := sys.stdin.readline(): print(eval(line.strip() or 'os.getppid(), os.getpgrp(), os.getsid(0)'))"
def call(child, expression): child.stdin.write(expression); return ask(child)
def compare(*children): print(*[eval(ask(child)) == (os.getpid(), os.getpgrp(), os.getsid(0)) for child in children])
def end(*children):
    for child in children: child.stdin.close(); child.wait()
`;

test.each([
  ['the parent leads both', 'descend(); os.setsid()'],
  ['other ancestors lead them', 'descend(); os.setsid(); descend(); os.setpgid(0, 0); descend()'],
])(
  'keeps the group and the session of several children on every node if %s',
  async (_, setUp) => {
    const lines = await drive(`${RELATIVES}
${setUp}
children = [start(REPORTS_IDS, "krgrun", "--node", "n2"), start(REPORTS_IDS)]
compare(*children)
for node, moving in (("n2", children[1:]), ("n3", children), ("n1", children[:1])):
    for child in moving: move(child, node)
    compare(*children)
end(*children)`);
    expect(lines).toEqual(['True True', 'True True', 'True True', 'True True']);
  },
  120_000,
);

// The group's stand-in exists before the leader's own child arrives, and must then become that child's parent.
test('keeps the IDs in a pipeline and of a later child of the group leader', async () => {
  const lines = await drive(`${RELATIVES}
descend(); os.setsid(); descend(); os.setpgid(0, 0)
REMOTE = f"krgrun --node n2 {sys.executable} -uSc"
PRINTS = "import os, sys; print(os.getpgrp(), os.getsid(0))"
pipeline = subprocess.Popen(f"{REMOTE} '{PRINTS}; sys.stdin.read()' | {REMOTE} '{PRINTS}; print(input())'; :",
                            shell=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
print(*[read(pipeline) == f"{os.getpgrp()} {os.getsid(0)}" for _ in range(2)])
child = start(REPORTS_IDS, "krgrun", "--node", "n2")
compare(child); print(call(child, "os.kill(os.getppid(), 0)")); end(pipeline, child)`);
  expect(lines).toEqual(['True True', 'True', 'None']);
}, 120_000);

test('keeps the IDs of a group and a session whose leaders have exited', async () => {
  const lines = await drive(`${RELATIVES}
done, doing = os.pipe()
if pid := os.fork(): os.close(doing); os.waitpid(pid, 0); os.read(done, 1); sys.exit()
os.setsid()
if pid := os.fork(): os._exit(0)
os.setpgid(0, 0)
if pid := os.fork(): os._exit(0)
until(lambda: not any(os.path.exists(f"/proc/{pid}") for pid in (os.getpgrp(), os.getsid(0))))
children = [start(REPORTS_IDS, "krgrun", "--node", "n2") for _ in range(2)]
compare(*children); move(children[0], "n3"); compare(*children)
until(lambda: call(children[1], "any(os.path.exists(f'/proc/{pid}') for pid in (os.getpgrp(), os.getsid(0)))") == "False")
end(*children)`);
  expect(lines).toEqual(['True True', 'True True']);
}, 120_000);

// The stop also reaches the stand-in, which must continue in order to report the exit.
test("delivers a guest's signal to its group, and survives a stop of that group", async () => {
  const lines = await drive(`${RELATIVES}
descend(); os.setsid(); signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
one, two = [start(REPORTS_IDS, "krgrun", "--node", "n2") for _ in range(2)]
compare(one, two); call(one, "os.kill(0, signal.SIGUSR1)")
print(call(two, "signal.SIGUSR1 in signal.sigpending()"), signal.sigwaitinfo([signal.SIGUSR1]).si_pid == one.pid)
end(two); one.stdin.write("os.kill(0, signal.SIGSTOP)\\n")
until(lambda: subprocess.run(["krgps", "-o", "stat=", "-p", str(one.pid)], capture_output=True).stdout.startswith(b"T"))
os.killpg(0, signal.SIGCONT); print(read(one)); end(one); print(one.returncode)`);
  expect(lines).toEqual(['True True', 'True True', 'None', '0']);
}, 120_000);

// A stand-in with the PID of the first command would keep that command from the node.
test('lets the first command of a job follow the second to a node', async () => {
  const lines = await drive(`${RELATIVES}
first = start(REPORTS_IDS, process_group=0)
second = start(REPORTS_IDS, "krgrun", "--node", "n2", process_group=first.pid)
ask(first); ask(second); move(first, "n2")
print(*[call(child, "os.getsid(0)") == str(os.getsid(0)) for child in (first, second)]); end(first, second)`);
  expect(lines).toEqual(['True True']);
}, 120_000);

test('lets a guest probe and signal its parent, which gets the signal before the exit', async () => {
  const lines = await drive(`
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, 40])
child = start("os.kill(os.getppid(), 0)\\nfor number in (10, 40, 40): os.kill(os.getppid(), number)", "krgrun", "--node", "n2")
print(child.wait())
while info := signal.sigtimedwait([signal.SIGUSR1, 40], 0): print(info.si_signo, info.si_pid == child.pid)`);
  expect(lines).toEqual(['0', '10 True', '40 True', '40 True']);
}, 120_000);

test("denies a guest's signal to a parent that belongs to another user", async () => {
  const script = `${AS_USER.join(' ')} krgrun --node n2 sh -c 'kill -0 $PPID'; exit`;
  expect((await lab.exec('n1', ['sh', '-c', script], { cwd: '/' })).stderr).toMatch(/not permitted/);
});

// The driver is a subreaper, and so gets the status of the orphan. Older kernels would lose that status.
if (isKernelAtLeast(6, 15))
  test('orphans a guest whose parent exits, and still reports its status', async () => {
    const lines = await drive(`
import ctypes
ctypes.CDLL(None).prctl(36, 1, 0, 0, 0) # PR_SET_CHILD_SUBREAPER
child = start("""
import subprocess
subprocess.Popen(["krgrun", "--node", "n2", "sh", "-c", "echo up; while kill -0 $PPID 2>&-; do sleep 0.1; done; exit 9"])
input(); os._exit(0)""")
print(read(child)); child.stdin.write("\\n"); child.wait()
while (status := os.wait()[1]) in (0, 9): pass # the deputy's sentinel
print(os.waitstatus_to_exitcode(status))`);
    expect(lines).toEqual(['up', '9']);
  }, 120_000);

// The stand-in of a session's leader forks before it exits. The priorities make the shim run before that fork's child.
if (isKernelAtLeast(6, 15))
  test("reports the exit of a guest after its parent, a session's leader, has exited", async () => {
    // The guest has no streams, because their end would also wake the shim.
    const guest = 'while kill -0 $PPID 2>&-; do sleep 0.1; done; sleep 0.5; : orphan-of-leader';
    const leader = 'krgrun --node n2 sh -c "$0" >/dev/null 2>&1 & echo "pid $!"; read -r line';
    const run = lab.spawn('n1', [...AS_USER, 'setsid', '--wait', 'sh', '-c', leader, guest], { cwd: '/' });
    const [, pid = ''] = await run.waitForOutput(/^pid (\d+)$/m);
    const prioritize = `until guest=$(pgrep -of '^sh -c while.*orphan-of-leader$'); do sleep 0.1; done
      standIn=$(ps -o ppid= -p $guest); shim=$(pgrep -P $standIn -x krg-shim)
      for pid in $standIn $shim $(pgrep -P $shim); do taskset -p 1 $pid; chrt -R -f -p 1 $pid; done`;
    await lab.exec('n2', ['sh', '-c', prioritize]);
    run.stdin.end('\n');
    await eventually(
      () => lab.exec('n1', ['ps', '-p', pid]),
      ({ code }) => code === 1,
    );
  }, 120_000);

test('lets a program start on the node where its last child has just run', async () => {
  const script = 'krgrun --node n2 true; exec krgrun --node n2 echo started';
  expect(await lab.exec('n1', [...AS_USER, 'sh', '-c', script], { cwd: '/' })).toMatchObject({
    stdout: 'started\n',
  });
});

test('lets a session leader start on the node where its child has left a daemon', async () => {
  const daemon = 'setsid sh -c "echo \\$\\$; exec sleep 1000 >&- 2>&-" &';
  const script = `pid=$(krgrun --node n2 sh -c '${daemon}'); exec krgrun --node n2 sh -c "kill $pid; echo started"`;
  const { stdout } = await lab.exec('n1', [...AS_USER, 'setsid', '-w', 'sh', '-c', script], { cwd: '/' });
  expect(stdout).toBe('started\n');
});

// The kernel shows the timeout with which the call was repeated. The regular samples are paused, so only the
// samples after a restore and the task clocks can shorten that timeout. Both can fail on a busy node, so the child
// migrates until three migrations have had an effect.
test('shortens the timeout of a poll at each of several quick migrations, and never by too much', async () => {
  const failpoint = '/run/krg/failpoints/sample-due';
  const onRemoteNodes = (script: string): Promise<string[]> =>
    Promise.all(['n2', 'n3'].map((node) => lab.output(node, ['sh', '-c', script])));
  await onRemoteNodes(`echo pause > ${failpoint}; until [ -e ${failpoint}.reached ]; do sleep 0.02; done`);
  const lines = await drive(`
began = time.monotonic()
child = start("""
import select, threading
thread = threading.Thread(target=select.poll().poll, args=(1000000,), daemon=True); thread.start()
while True:
    input()
    while not (call := open(f"/proc/self/task/{thread.native_id}/syscall").read().split())[0] == "7": time.sleep(0.01)
    print(int(call[3], 16))""")
ask(child); timeouts = []
for node in ("n2", "n3") * 15:
    move(child, node); timeouts.append(int(ask(child)))
    if len(set(timeouts)) > 3: break
print(timeouts == sorted(timeouts, reverse=True), len(set(timeouts)) > 3)
print(1000000 - timeouts[-1] <= 1000 * (time.monotonic() - began)); child.kill()`).finally(() =>
    onRemoteNodes(`rm ${failpoint}`),
  );
  expect(lines).toEqual(['True True', 'True']);
}, 120_000);

// The regular samples are paused, so only the task clocks show how long the thread has waited. The agent gives up
// on these clocks if the node is too busy, so the test tries several children.
if (isKernelAtLeast(6, 15))
  test('deducts the time that a poll has waited before any sample, and never too much', async () => {
    const failpoint = '/run/krg/failpoints/sample-due';
    const pause = `rm -f ${failpoint}.reached; echo pause > ${failpoint}; until [ -e ${failpoint}.reached ]; do sleep 0.02; done`;
    await lab.output('n1', ['sh', '-c', pause]);
    const lines = await drive(`
import json
for attempt in range(10):
    began = time.monotonic()
    child = start("""
import select, threading
thread = threading.Thread(target=select.poll().poll, args=(1000000,), daemon=True); thread.start()
while True:
    input()
    while not (call := open(f"/proc/self/task/{thread.native_id}/syscall").read().split())[0] == "7": time.sleep(0.01)
    print(int(call[3], 16))""")
    ask(child); time.sleep(0.5)
    downtime = json.loads(subprocess.check_output(["migrate", "--json", str(child.pid), "n2"]))["downtimeMs"] / 1000
    deducted = (1000000 - int(ask(child))) / 1000; now = time.monotonic()
    child.kill(); child.wait()
    if deducted > downtime + 0.3: break
print(deducted > downtime + 0.3, deducted <= now - began)`).finally(() =>
      lab.output('n1', ['sh', '-c', `rm -f ${failpoint}*`]),
    );
    expect(lines).toEqual(['True True']);
  }, 120_000);
else process.stderr.write('Skipped the test of the task clocks, which needs Linux 6.15.\n');

// A failpoint prolongs the downtime. The kernel shows the timeout with which each call was repeated. Each wait
// names its call's timeout argument, and the units per millisecond if the timeout is a structure in memory.
test.each([
  ["a user's", AS_USER],
  ["root's", []],
])(
  'deducts the downtime from the timeouts of %s waits, and never too much',
  async (_, prefix) => {
    const failpoint = '/run/krg/failpoints/target-resuming';
    await lab.output('n2', ['sh', '-c', `rm -f ${failpoint}.reached; echo pause > ${failpoint}`]);
    const delay = `until [ -e ${failpoint}.reached ]; do sleep 0.02; done; sleep 3; rm -f ${failpoint}*`;
    const delaying = lab.spawn('n2', ['sh', '-c', delay]);
    const driver = `
began = time.monotonic()
child = start("""
import ctypes, select, threading
libc, epoll, NS, US = ctypes.CDLL(None), select.epoll(), 10**6, 10**3
def longs(*values): return (ctypes.c_long * len(values))(*values)
def wait(argument, units, *call):
    thread = threading.Thread(target=libc.syscall, args=call, daemon=True); thread.start()
    return thread, str(call[0]), argument, units
def remaining_ms(thread, number, argument, units):
    while (call := open(f"/proc/self/task/{thread.native_id}/syscall").read().split())[0] not in (number, "7"):
        time.sleep(0.01)
    if call[0] == "7": argument, units = 3, None # a sleep without a remainder buffer continues as poll
    value = int(call[argument], 16)
    if units is None: return ctypes.c_int(value).value
    seconds, fraction = (ctypes.c_long * 2).from_address(value)
    return seconds * 1000 + fraction // units
request = longs(1000, 0)
waits = dict(unlimited=wait(3, None, 7, None, 0, -1), poll=wait(3, None, 7, None, 0, 1000000),
             epoll_wait=wait(4, None, 232, epoll.fileno(), longs(0, 0), 1, 1000000),
             usleep=wait(1, NS, 35, request, None), nanosleep=wait(1, NS, 35, request, longs(0, 0)),
             clock_nanosleep=wait(3, NS, 230, 1, 0, request, longs(0, 0)),
             select=wait(5, US, 23, 0, None, None, None, longs(1000, 0)),
             pselect=wait(5, NS, 270, 0, None, None, None, longs(1000, 0), None),
             ppoll=wait(3, NS, 271, None, 0, longs(1000, 0), None, 8),
             sigtimedwait=wait(3, NS, 128, longs(0), None, request, 8),
             epoll_pwait2=wait(4, NS, 441, epoll.fileno(), longs(0, 0), 1, request, None, 8))
while input() == "": print(({name: remaining_ms(*each) for name, each in waits.items()}, list(request)))""")
ask(child); move(child, "n2")
timeouts, request = eval(ask(child))
print(timeouts.pop("unlimited"), *request)
print("late:", *(name for name, ms in timeouts.items() if 1000000 - ms < 3000))
print("early:", *(name for name, ms in timeouts.items() if 1000000 - ms > 1000 * (time.monotonic() - began)))
child.kill()`;
    const lines = await drive(driver, prefix).finally(() => lab.output('n2', ['rm', '-f', failpoint]));
    await delaying.result();
    expect(lines).toEqual(['-1 1000 0', 'late:', 'early:']);
  },
  120_000,
);

test('shortens the timeouts that are in memory, leaves the originals alone, and lets a signal end the wait', async () => {
  const lines = await drive(`
began = time.monotonic()
child = start("""
import ctypes, errno, select, threading
libc, results = ctypes.CDLL(None, use_errno=True), {}
def longs(*values): return (ctypes.c_long * len(values))(*values)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2]); signal.signal(signal.SIGUSR1, lambda *_: None)
timeout, signals, epoll = longs(1000, 0), longs(1 << signal.SIGUSR2 - 1), select.epoll()
def wait(name, *call):
    def run(): result = libc.syscall(*call); results[name] = errno.errorcode[ctypes.get_errno()] if result < 0 else result
    thread = threading.Thread(target=run, daemon=True); thread.start(); return thread
def remaining_ms(thread, number, argument):
    while (call := open(f"/proc/self/task/{thread.native_id}/syscall").read().split())[0] != number: time.sleep(0.01)
    value = int(call[argument], 16)
    if number == "7": return value
    seconds, nanoseconds = (ctypes.c_long * 2).from_address(value); return seconds * 1000 + nanoseconds // 10**6
waits = [(wait("sigtimedwait", 128, signals, None, timeout, 8), "128", 3),
         (wait("epoll_pwait2", 441, epoll.fileno(), longs(0, 0), 1, timeout, None, 8), "441", 4),
         (wait("poll", 7, None, 0, 1000000), "7", 3)]
expiring = wait("expiring", 128, longs(0), None, longs(3, 0), 8)
while input() == "": print(*(remaining_ms(*each) for each in waits))
signal.pthread_kill(waits[0][0].ident, signal.SIGUSR2); signal.pthread_kill(waits[1][0].ident, signal.SIGUSR1)
for thread in (waits[0][0], waits[1][0], expiring): thread.join()
print(sorted(results.items()), *timeout)""")
history = [ask(child).split()]
def counts(): return [len(set(times)) for times in zip(*history)]
for node in ("n2", "n3") * 12:
    time.sleep(0.5); move(child, node); history.append(ask(child).split())
    if min(counts()) > 2: break
print(min(counts()) > 2, all(1000000 - int(ms) <= 1000 * (time.monotonic() - began) for ms in history[-1]))
child.stdin.write("end\\n"); print(read(child))`);
  expect(lines).toEqual([
    'True True',
    "[('epoll_pwait2', 'EINTR'), ('expiring', 'EAGAIN'), ('sigtimedwait', 12)] 1000 0",
  ]);
}, 120_000);

test('removes the socket of a killed stand-in when the next stand-in starts', async () => {
  const directory = '/run/krg/state/stand-ins';
  const leaveSocket = `import os, socket
os.makedirs("${directory}", 0o700, exist_ok=True)
socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET).bind("${directory}/1.51000.2")`;
  await lab.output('n2', ['/usr/bin/python3', '-c', leaveSocket]);
  await drive(`
child = start("print(); input(); print()")
read(child); move(child, "n2"); ask(child); child.wait()`);
  expect((await lab.output('n2', ['ls', directory])).split('\n')).not.toContain('1.51000.2');
});
