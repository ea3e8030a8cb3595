// Tests signals that address many processes: through a process group, a terminal or a cgroup. Each process
// must receive its signal exactly once, wherever the process runs.
import type { Lab } from '../../helpers/lab';
import { compileFixture, scratchDirectory } from '../../helpers/migration';
import { sharedLab } from '../../helpers/shared-lab';

const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

// Prelude of the Python drivers. argv: fixture executable, directory. Each instance of the fixture gets a
// subdirectory for its marker files and its output.
const COMMON = `
import os, pty, subprocess, sys, time
fixture, top = sys.argv[1:3]
def place(name):
    os.makedirs(top + "/" + name); return top + "/" + name
def command(name): return "%s %s > %s/out" % (fixture, place(name), top + "/" + name)
def ready(*names):
    while not all(os.path.exists("%s/%s/ready" % (top, name)) for name in names): time.sleep(0.01)
def lines(name): return open("%s/%s/out" % (top, name)).read().splitlines()
def until(name, count):
    end = time.time() + 20
    while len(lines(name)) < count and time.time() < end: time.sleep(0.01)
    return lines(name)
def numbers(name, count): return [line.split()[0] for line in until(name, count)]
def stop(*names):
    for name in names: open("%s/%s/stop" % (top, name), "w").close()
def children(pid): return [int(word) for word in open("/proc/%d/task/%d/children" % (pid, pid)).read().split()]
def move(pid, node): subprocess.run(["migrate", str(pid), node], check=True)
def listing(words): # repeats the command if krgps has omitted a node that was too slow to answer
    while "did not answer" in (run := subprocess.run(words, capture_output=True, text=True)).stderr: time.sleep(0.05)
    return run.stdout
`;

async function runDriver(name: string, driver: string): Promise<string> {
  const fixture = compileFixture('signals', scratch.path);
  const done = await lab.exec(
    'n1',
    ['/usr/bin/python3', '-c', COMMON + driver, fixture, `${scratch.path}/${name}`],
    { timeoutMs: 100_000 },
  );
  expect(done.stderr).toBe('');
  return done.stdout;
}

test('delivers kill -- -GROUP once to each member of the group, migrated or not', async () => {
  const output = await runDriver(
    'group',
    `
shell = subprocess.Popen(["bash", "-c", "trap : USR1 USR2; " + " & ".join(command(n) for n in "abcd") + " & wait; wait; wait; wait"], process_group=0)
ready(*"abcd")
one, two, three, four = children(shell.pid)
move(one, "n2"); move(two, "n3"); move(three, "n2"); move(three, "n1")
for number in (10, 12): os.killpg(shell.pid, number)
for pid in (one, two, three, four): os.kill(pid, 40)
for name in "abcd": print(sorted(numbers(name, 3)), [line.split()[2] == str(os.getpid()) for line in lines(name)])
stop(*"abcd")`,
  );
  expect(output).toBe("['10', '12', '40'] [True, True, True]\n".repeat(4));
});

test('delivers group signals, but not signals for the parent alone, to children forked on a remote node', async () => {
  const output = await runDriver(
    'forked-remotely',
    `
# First digit of the argument of sleep: 1 = forked at home, 2 = forked remotely, 3 = remotely in a new session
# The loop must not fork, because the process limit of a deputy below also reaches the guest.
SCRIPT = "trap 'sleep 2$$ & setsid sleep 3$$ &' USR1; sleep 1$$ & while :; do wait; done"
def there(pid, state=""):
    rows = listing(["krgps", "--no-headers", "-o", "stat,args"]).splitlines()
    return "".join(sorted(row.split()[2][0] for row in rows if row.startswith(state) and row.endswith(str(pid)) and " sleep " in row))
def wait(pid, wanted, state=""):
    end = time.time() + 20
    while there(pid, state) != wanted and time.time() < end: time.sleep(0.05)
    return there(pid, state)
def start(*nodes, **whose):
    shell = subprocess.Popen(["bash", "-c", SCRIPT], start_new_session=True, stdin=subprocess.DEVNULL, cwd="/", **whose)
    wait(shell.pid, "1")
    for count, node in enumerate(nodes, 1):
        move(shell.pid, node)
        os.kill(shell.pid, 10)
        wait(shell.pid, "1" + "2" * count + "3" * count)
    return shell
def send(shell, number, left, state=""):
    os.killpg(shell.pid, number)
    print(number, wait(shell.pid, left, state))
shell = start("n2", "n3")
send(shell, 19, "122", "T")
send(shell, 18, "", "T")
send(shell, 15, "33")
send(start("n2", "n1"), 9, "33")
shell = start("n2")
shell.terminate()
print(shell.wait(), there(shell.pid))
# Kill the sentinel and prevent its restart, so that krg cannot tell whether a signal is for the whole group.
whose = {"user": 1234, "group": 1234, "extra_groups": []}
shell = start("n2", **whose)
subprocess.run(["prlimit", "--pid", str(shell.pid), "--nproc=0"], check=True, **whose)
descriptors = set(os.listdir("/proc/%d/fd" % shell.pid))
subprocess.run(["pkill", "-KILL", "-x", "krg-sentinel", "-g", str(shell.pid)], check=True)
# The deputy has noticed the sentinel's death once it has closed the socket to the sentinel.
while descriptors <= set(os.listdir("/proc/%d/fd" % shell.pid)): time.sleep(0.01)
send(shell, 15, "3")
timed = subprocess.Popen(["timeout", "60", "krgrun", "--node", "n2", "sh", "-c", "sleep 2%d; :" % os.getpid()])
launched = wait(os.getpid(), "2")
timed.send_signal(14) # SIGALRM, as if the timeout had expired
print(launched, timed.wait(), wait(os.getpid(), ""))`,
  );
  expect(output).toBe('19 122\n18 \n15 33\n9 33\n-15 123\n15 3\n2 124 \n');
});

test("keeps the caller's cgroup populated, kills all guests with it, and trusts only root's cgroup names", async () => {
  const output = await runDriver(
    'cgroup',
    `
import threading
mount = [line.split()[4] for line in open("/proc/self/mountinfo") if " - cgroup2 " in line][-1]
job = mount + "/job"
os.makedirs(job + "/step")
def start(path, *words): return subprocess.Popen(words, preexec_fn=lambda: open(path + "/cgroup.procs", "w").write("0"))
def place(pid): return open("/proc/%d/cgroup" % pid).read().splitlines()[-1][3:]
def there(pid): return listing(["krgps", "--no-headers", "-o", "args"]).split("\\n").count("sleep 7%d" % pid)
def wait(pid, wanted):
    end = time.time() + 20
    while there(pid) != wanted and time.time() < end: time.sleep(0.05)
    return there(pid)
SCRIPT = "trap 'sleep 7$$ & setsid sleep 7$$ & (setsid sleep 7$$ &)' USR1; sleep 7$$ & while :; do sleep 0.05; done"
shell = start(job + "/step", "krgrun", "bash", "-c", SCRIPT)
print(wait(shell.pid, 1), os.path.dirname(place(shell.pid)))
looks = set()
def look():
    while shell.poll() is None: looks.add("populated 0" in open(job + "/cgroup.events").read())
threading.Thread(target=look, daemon=True).start()
move(shell.pid, "n2")
os.kill(shell.pid, 10)
wait(shell.pid, 4)
move(shell.pid, "n3") # the orphaned sleep stays on n2
print(wait(shell.pid, 4), os.path.dirname(place(shell.pid)), looks)
open(job + "/cgroup.kill", "w").write("1")
print(shell.wait(), wait(shell.pid, 0))
# Like systemctl stop, signals one process at a time and lists the cgroup again until no new process appears. The pause
# lets the shell exit before its sentinel is signaled, so that the signal must pass through the stream holder.
def signal_all(number):
    def members():
        for folder, _, _ in os.walk(job):
            try: yield from map(int, open(folder + "/cgroup.procs").read().split())
            except OSError: pass # the agent has removed the cgroup
    signaled = set()
    while pending := [pid for pid in members() if pid not in signaled]:
        for pid in pending:
            signaled.add(pid)
            try: os.kill(pid, number)
            except ProcessLookupError: pass
            time.sleep(0.1)
shell = start(job + "/step", "krgrun", "bash", "-c", SCRIPT)
wait(shell.pid, 1)
move(shell.pid, "n2")
os.kill(shell.pid, 10)
wait(shell.pid, 4)
signal_all(15)
print(shell.wait(), wait(shell.pid, 2))
signal_all(9)
print(wait(shell.pid, 0))
forged = job + "/e2.p2.d2.i2.l0@%d.1"
own = start(job, "sleep", "60")
for user in (0, 1234):
    path = forged % own.pid
    os.mkdir(path)
    os.chown(path, user, user)
    open(path + "/cgroup.procs", "w").write(str(own.pid))
    print(user, "CAN_MIGRATE" in subprocess.run(["krgcapset", "--pid", str(own.pid), "-s"], capture_output=True, text=True).stdout.split("Effective")[1].split(":")[1])
    open(job + "/cgroup.procs", "w").write(str(own.pid))
    os.rmdir(path)
own.kill()`,
  );
  expect(output).toBe('1 /job/step\n4 /job/step {False}\n-9 0\n-15 2\n0\n0 True\n1234 False\n');
});

test('refuses to migrate from a cgroup that its user has frozen, and does not hang on a concurrent freeze', async () => {
  const output = await runDriver(
    'frozen',
    `
mount = [line.split()[4] for line in open("/proc/self/mountinfo") if " - cgroup2 " in line][-1]
own = mount + "/own"
os.mkdir(own)
os.chown(own, 1234, 1234)
def freeze(how): open(own + "/cgroup.freeze", "w").write(how)
def place(): return open("/proc/%d/cgroup" % shell.pid).read().splitlines()[-1][3:]
shell = subprocess.Popen(["krgrun", "--home", "sh", "-c", "while :; do sleep 0.05; done"], preexec_fn=lambda: open(own + "/cgroup.procs", "w").write("0"))
while open("/proc/%d/comm" % shell.pid).read() != "sh\\n" or "@" not in place(): time.sleep(0.01)
freeze("1")
while "frozen 1" not in open(own + "/cgroup.events").read(): time.sleep(0.01)
print(subprocess.run(["migrate", str(shell.pid), "n2"], capture_output=True, text=True).stderr.split()[-1])
freeze("0")
moving = subprocess.Popen(["migrate", str(shell.pid), "n2"], stderr=subprocess.DEVNULL)
while place().startswith("/own/") and moving.poll() is None: time.sleep(0.001)
freeze("1")
is_refused = moving.wait(60) == 1 # otherwise the freeze came after the migration
print(is_refused != os.readlink("/proc/%d/exe" % shell.pid).endswith("krg-deputy"), os.path.dirname(place()))
shell.kill()
print(shell.wait())`,
  );
  expect(output).toBe('[cgroup-frozen]\nTrue /own\n-9\n');
});

test('delivers a signal to the right process of a migrated tree', async () => {
  const output = await runDriver(
    'unit',
    `
shell = subprocess.Popen(["bash", "-c", "exec 2>/dev/null; " + command("a") + " & " + command("b") + " & wait"])
ready("a", "b")
pids = children(shell.pid)
for count, node in ((1, "n2"), (2, "n3")):
    move(shell.pid, node)
    os.kill(pids[0], 10); os.kill(pids[1], 12)
    print(numbers("a", count), numbers("b", count))
os.kill(pids[0], 9)
stop("b")
print(shell.wait(), os.path.exists("/proc/%d" % pids[0]))`,
  );
  expect(output).toBe("['10'] ['12']\n['10', '10'] ['12', '12']\n0 False\n");
});

test('delivers Ctrl-C once to each member of a pipeline, migrated or not', async () => {
  const output = await runDriver(
    'terminal',
    `
names = "abc"
pipeline = " | ".join(command(n) for n in names)
pid, master = pty.fork()
if pid == 0: os.execvp("bash", ["bash", "-c", "trap : INT; " + pipeline + "; echo status \${PIPESTATUS[@]}"])
ready(*names)
one, two, three = children(pid)
move(one, "n2"); move(three, "n3")
for count in (1, 2):
    os.write(master, b"\\x03")
    for name in names: until(name, count)
print([[line.split()[0] for line in lines(name)] for name in names])
stop(*names)
text = b""
while b"status" not in text: text += os.read(master, 1000)
print(text.split(b"status")[1].strip().decode())`,
  );
  expect(output).toBe("[['2', '2'], ['2', '2'], ['2', '2']]\n0 0 0\n");
});

test('preserves group, session, terminal and foreground state, and lets krgkill signal the group', async () => {
  const output = await runDriver(
    'kinship',
    `
pid, master = pty.fork()
if pid == 0: os.execvp("bash", ["bash", "--norc", "-i"])
def job(*words): os.write(master, (" ".join(words) + "\\n").encode())
job(command("c"), "&")
ready("c")
job(command("a"), "|", command("b"))
ready("a", "b")
back, one, two = sorted(children(pid))
def ps(tool, node, columns):
    table = listing(["krgsh", "-n", node, tool, "-o", columns, "-p", "%d,%d,%d" % (back, one, two)] if node != "n1" else [tool, "-o", columns, "-p", "%d,%d,%d" % (back, one, two)])
    return [[*row[:-1], row[-1].lstrip("RSD")] for row in map(str.split, table.splitlines()[1:])]
OWN = "pid,ppid,pgid,sid,tty,tpgid,stat"
before = ps("ps", "n1", OWN)
print([row[2:4] == [str(group), str(pid)] for row, group in zip(before, (back, one, one))], [row[6] for row in before])
move(one, "n2"); move(two, "n3"); move(back, "n2"); move(back, "n3")
end = time.time() + 20 # the last target learns the foreground group just after the program arrives
while (after := ps("krgps", "n1", OWN)) != before and time.time() < end: time.sleep(0.05)
print(after == before or [before, after])
print(ps("krgps", "n2", OWN.replace("tty,", "")) == [row[:4] + row[5:] for row in before])
print(ps("krgps", "n3", "pid,node,tty,stat") == [[row[0], node, row[4], row[6]] for row, node in zip(before, ("n3", "n2", "n3"))])
print(os.getpgid(one) == os.getpgid(two) == one, os.getsid(two) == pid)
subprocess.run(["krgsh", "-n", "n3", "krgkill", "-USR1", "--", "-%d" % one])
os.killpg(one, 12)
print([sorted(numbers(name, 2)) for name in "ab"], lines("c"))
stop("a", "b")
job("fg")
end = time.time() + 20
while ps("krgps", "n2", "pid,tpgid,stat")[0][1:] != [str(back), "+"] and time.time() < end: time.sleep(0.05)
print(ps("krgps", "n1", "tpgid,stat")[0] == [str(back), "+"])
stop("c")`,
  );
  expect(output).toBe(
    "[True, True, True] ['', '+', '+']\nTrue\nTrue\nTrue\nTrue True\n[['10', '12'], ['10', '12']] []\nTrue\n",
  );
});
