// Tests each kind of standard stream while the program that uses the stream migrates, as well as the delivery
// of exit statuses and signals.
import { readFileSync, writeFileSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import {
  waitForFileLine,
  compileFixture,
  eventually,
  migrateTo,
  pidOf,
  scratchDirectory,
} from '../../helpers/migration';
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

// Returns a CPU-bound awk command that prints 0 to 39, and spins at 20 until the file `gate` exists.
const count = (gate: string): string =>
  `awk 'BEGIN{for(i=0;i<40;i++){for(j=0;j<1e6;j++);print i;while(i==20&&(getline x<"${gate}")<0)for(j=0;j<1e6;j++);}}'`;
const NUMBERS = Array.from({ length: 40 }, (_unused, index) => `${index}\n`).join('');

async function migrateTwice(comm = 'awk'): Promise<void> {
  const pid = await pidOf(lab, comm);
  for (const node of ['n2', 'n3']) await migrateTo(lab, pid, node);
}

test("preserves the offset of a regular file, and shares it with the shell's later writes", async () => {
  const gate = `${scratch.path}/file-moved`;
  const running = lab.exec('n1', [
    'bash',
    '-c',
    `(echo before; ${count(gate)}; echo after) > ${scratch.path}/out; echo $?`,
  ]);
  await migrateTwice();
  writeFileSync(gate, 'everywhere\n');
  expect((await running).stdout).toBe('0\n');
  expect(readFileSync(`${scratch.path}/out`, 'utf8')).toBe(`before\n${NUMBERS}after\n`);
});

test('migrates a program with /dev/null as input and output', async () => {
  const gate = `${scratch.path}/null-moved`;
  const running = lab.exec('n1', ['bash', '-c', `${count(gate)} < /dev/null > /dev/null; echo $?`]);
  await migrateTwice();
  writeFileSync(gate, 'everywhere\n');
  expect((await running).stdout).toBe('0\n');
});

test('relays the Unix sockets that Node.js gives its children as standard streams', async () => {
  const parent = `
const { spawn } = require('node:child_process');
const child = spawn('awk', ['{ print "got", $1; fflush(); n++ } END { print "lines", n; exit 9 }']);
let out = '';
child.stdout.on('data', (data) => { out += data; });
let i = 0;
const timer = setInterval(() => { if (i === 75 && !require('node:fs').existsSync('${scratch.path}/moved')) return; child.stdin.write(++i + '\\n'); if (i === 150) { clearInterval(timer); child.stdin.end(); } }, 20);
child.on('close', (code) => { console.log(out.split('\\n').length, out.trim().split('\\n').at(-1), code); });`;
  const running = lab.exec('n1', ['node', '-e', parent]);
  await migrateTwice();
  writeFileSync(`${scratch.path}/moved`, '');
  expect((await running).stdout).toBe('152 lines 150 9\n');
});

test('preserves the flags, timeouts, buffer sizes and credential options of a socket', async () => {
  const child = `
import fcntl, os, socket, struct, sys, time
s = socket.socket(fileno=0)
def look():
    times = [struct.unpack("ll", s.getsockopt(1, option, 16)) for option in (20, 21)]
    return [fcntl.fcntl(0, fcntl.F_GETFL) & os.O_NONBLOCK, times, [s.getsockopt(1, option) for option in (7, 8, 16, 18)]]
os.set_blocking(0, False)
for option, seconds in ((20, 70), (21, 80)): s.setsockopt(1, option, struct.pack("ll", seconds, 500000))
s.setsockopt(1, 7, 30000); s.setsockopt(1, 16, 1); s.setsockopt(1, 18, 2)
before = look()
open(sys.argv[1] + "/socket.pid", "w").write("%d\\n" % os.getpid())
while not os.path.exists(sys.argv[1] + "/socket.go"): time.sleep(0.01)
print(look() == before or [before, look()])
try: os.read(0, 1)
except BlockingIOError: print("EAGAIN")
print("peer is root:", struct.unpack("3i", s.getsockopt(1, 17, 12))[1] == 0)
os.write(0, b"x"); os.set_blocking(0, True)
_, said, _, _ = s.recvmsg(9, 99); print("writer is root:", struct.unpack("3i", said[0][2])[1] == 0)`;
  const parent = `
import socket, subprocess, sys
ours, theirs = socket.socketpair()
child = subprocess.Popen([sys.executable, "-c", sys.argv[1], sys.argv[2]], stdin=theirs)
theirs.close()
ours.recv(9); ours.sendall(b"as many as it waits for"); child.wait()`;
  const running = lab.exec('n1', ['/usr/bin/python3', '-c', parent, child, scratch.path]);
  const pid = Number(await waitForFileLine(`${scratch.path}/socket.pid`));
  for (const node of ['n2', 'n3']) await migrateTo(lab, pid, node);
  writeFileSync(`${scratch.path}/socket.go`, '');
  expect(await running).toMatchObject({
    stdout: 'True\nEAGAIN\npeer is root: False\nwriter is root: False\n',
    stderr: '',
  });
});

test('keeps a socket pair connected if the worker holds both ends and its parent holds one', async () => {
  const program = `
import multiprocessing, os, sys, time
ours, theirs = multiprocessing.Pipe()
worker = os.fork()
if worker == 0:
    for _ in range(3): theirs.send(theirs.recv().upper())
    os._exit(0)
theirs.close()
open(sys.argv[1] + ".pid", "w").write("%d\\n" % worker)
for node in ("n2", "n3", "n1"):
    while not os.path.exists(sys.argv[1] + "." + node): time.sleep(0.01)
    ours.send(node); open(sys.argv[1] + "." + node + ".reply", "w").write(ours.recv() + "\\n")
try: ours.recv()
except EOFError: print("EOF", os.wait()[1])`;
  const prefix = `${scratch.path}/pair`;
  const running = lab.exec('n1', ['/usr/bin/python3', '-c', program, prefix]);
  const pid = Number(await waitForFileLine(`${prefix}.pid`));
  for (const node of ['n2', 'n3', 'n1']) {
    await migrateTo(lab, pid, node);
    writeFileSync(`${prefix}.${node}`, '');
    expect(await waitForFileLine(`${prefix}.${node}.reply`)).toBe(node.toUpperCase());
  }
  expect(await running).toMatchObject({ stdout: 'EOF 0\n', stderr: '' });
});

test('terminates a migrated writer with SIGPIPE when the reader exits early', async () => {
  const gate = `${scratch.path}/writer-moved`;
  const running = lab.exec('n1', [
    'bash',
    '-c',
    `awk 'BEGIN{for(;;){for(j=0;j<1e4;j++);print i++}}' | (until [ -e ${gate} ]; do sleep 0.05; done; head -5 | md5sum); echo \${PIPESTATUS[0]}`,
  ]);
  await migrateTwice();
  writeFileSync(gate, '');
  // Status 2 is also accepted, because mawk exits with that status after a write error.
  expect((await running).stdout).toMatch(/^[0-9a-f]{32} {2}-\n(141|2)\n$/);
});

test.each([
  ['exit 0', 'exit 0', '0'],
  ['exit 3', 'exit 3', '3'],
  ['exit 255', 'exit 255', '255'],
  ['SIGTERM to itself', 'kill -TERM $$', '143'],
  ['SIGKILL to itself', 'kill -KILL $$', '137'],
])('reports %s to the waiting parent', async (_name, end, status) => {
  const go = `${scratch.path}/go-${status}`;
  const running = lab.exec('n1', [
    'bash',
    '-c',
    `bash -c 'echo $$ > ${go}.pid; while [ ! -e ${go} ]; do sleep 0.05; done; ${end}'; echo $?`,
  ]);
  const pid = Number(
    await eventually(
      () => Promise.resolve(readFileOrEmpty(`${go}.pid`)),
      (text) => text.endsWith('\n'),
    ),
  );
  await migrateTo(lab, pid, 'n2');
  await lab.exec('n1', ['touch', go]);
  expect((await running).stdout.trim().split('\n').at(-1)).toBe(status);
});

test.each([
  ['TERM', '143'],
  ['KILL', '137'],
  ['INT', '130'],
  ['USR1', '138'],
])('terminates the guest with SIG%s sent on the home node', async (signal, status) => {
  const file = `${scratch.path}/sleep-${signal}`;
  const running = lab.exec('n1', [
    'bash',
    '-c',
    `python3 -c 'import os, signal, sys
signal.signal(signal.SIGINT, signal.SIG_DFL)
open(sys.argv[1], "w").write(str(os.getpid()) + chr(10))
os.execvp("sleep", ["sleep", "54321"])' ${file} & wait $!; echo $?`,
  ]);
  const pid = Number(
    await eventually(
      () => Promise.resolve(readFileOrEmpty(file)),
      (text) => text.endsWith('\n'),
    ),
  );
  await migrateTo(lab, pid, 'n2');
  await lab.exec('n1', ['kill', `-${signal}`, String(pid)]);
  expect((await running).stdout).toBe(`${status}\n`);
});

test('relays keys, output, raw mode and window size of a terminal, and restores the mode at exit', async () => {
  const fixture = compileFixture('terminal', scratch.path);
  const driver = `
import os, pty, sys, time, fcntl, termios, struct, subprocess, re
pid, master = pty.fork()
if pid == 0:
    os.execv(${JSON.stringify(fixture)}, ["terminal"])
fcntl.ioctl(master, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
text = b""
def until(wanted):
    global text
    end = time.time() + 20
    while wanted not in text:
        if time.time() > end: print("MISSING", wanted, text); sys.exit(1)
        text += os.read(master, 4096)
    before, text = text.split(wanted, 1)
    return before
def move(node):
    subprocess.run(["migrate", str(pid), node], check=True)
until(b"ready\\r\\n")
os.write(master, b"a"); until(b"key 97\\r\\n")
move("n2")
os.write(master, b"b"); until(b"key 98\\r\\n")
os.write(master, b"m"); until(b"icanon 0 echo 0\\r\\n")
fcntl.ioctl(master, termios.TIOCSWINSZ, struct.pack("HHHH", 30, 100, 0, 0))
os.write(master, b"w")
while until(b"\\r\\n") != b"size 30x100": time.sleep(0.1); os.write(master, b"w")
move("n3")
os.write(master, b"c"); until(b"key 99\\r\\n")
os.write(master, b"w"); until(b"size 30x100\\r\\n")
os.write(master, b"q"); until(b"bye\\r\\n")
_, status = os.waitpid(pid, 0)
lflag = termios.tcgetattr(master)[3]
print("status", os.waitstatus_to_exitcode(status), "icanon", bool(lflag & termios.ICANON), "echo", bool(lflag & termios.ECHO))`;
  const done = await lab.exec('n1', ['/usr/bin/python3', '-c', driver], { timeoutMs: 60_000 });
  expect(done.stdout).toBe('status 7 icanon True echo True\n');
});

function readFileOrEmpty(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return ''; // not written yet
  }
}

test.each(['n1', 'n2'])(
  "never attributes another user's closed connection to a server on %s",
  async (node) => {
    const program = `
import ctypes, os, select, socket, struct
listener = socket.socket(socket.AF_UNIX); listener.bind(""); listener.listen()
os.seteuid(51079); client = socket.socket(socket.AF_UNIX); client.connect(listener.getsockname()); os.seteuid(0)
ctypes.CDLL(None).prctl(4, 1)  # PR_SET_DUMPABLE, which seteuid has cleared
connection, _ = listener.accept(); listener.close()
if os.fork() != 0:
    connection.close(); client.recv(1); client.send(b"request"); client.close(); os.wait(); os._exit(0)
client.close(); print("pid", os.getpid()); input(); connection.send(b"?")
hangup = select.poll(); hangup.register(connection, 0); hangup.poll(); print("closed"); input()
print(connection.recv(99), struct.unpack("3i", connection.getsockopt(1, socket.SO_PEERCRED, 12))[1])`;
    const running = lab.spawn('n1', ['/usr/bin/python3', '-uc', program]);
    const [, pid = ''] = await running.waitForOutput(/^pid (\d+)\n/);
    if (node !== 'n1') await migrateTo(lab, Number(pid), node);
    running.stdin.write('\n');
    await running.waitForOutput(/closed/);
    const { stderr } = await lab.exec('n1', ['migrate', pid, 'n3']);
    running.stdin.end('\n');
    expect((await running.result()).stdout).toContain(`b'request' ${node === 'n1' ? 51079 : 65534}`);
    expect(stderr).toContain('another user has closed');
  },
);
