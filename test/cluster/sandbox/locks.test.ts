// Tests file locks on files that the home node serves to a migrated program. The home node's kernel
// arbitrates these locks wherever the holder runs. No process at home may acquire a lock that the migrated
// program holds, even briefly during a migration.
import { compareWithMigration } from '../../helpers/compare';
import type { Lab } from '../../helpers/lab';
import type { CommandResult } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';

let lab: Lab;

beforeAll(async () => {
  lab = await sharedLab();
});
afterAll(() => lab.stop());

/** Runs a Bash script on n1 as an ordinary user, in a new directory. */
function runAsUser(script: string): Promise<CommandResult> {
  const user = ['setpriv', '--reuid', '1000', '--regid', '1000', '--clear-groups'];
  const argv = [...user, 'bash', '-c', `cd $(mktemp -d); export HOME=$PWD; ${script}`];
  return lab.exec('n1', argv, { cwd: '/', timeoutMs: 100_000 });
}

// Python code shared by HOLDER and INTRUDER. Opens three files: one for flock, one for an OFD lock and one
// for a POSIX lock.
const COMMON = `
import fcntl, os, struct, time
names = ("flock", "ofd", "posix")
files = {name: os.open(name, os.O_RDWR | os.O_CREAT) for name in names}
def lock(name, kind=fcntl.F_WRLCK):
    span = struct.pack("hhqqi4x", kind, 0, 5, 10, 0)
    if name == "flock": fcntl.flock(files[name], fcntl.LOCK_UN if kind == fcntl.F_UNLCK else fcntl.LOCK_EX | fcntl.LOCK_NB)
    else: fcntl.fcntl(files[name], fcntl.F_OFD_SETLK if name == "ofd" else fcntl.F_SETLK, span)
def until(name):
    while not os.path.exists(name): time.sleep(0.01)
`;

const HOLDER = `${COMMON}
for name in names: lock(name)
open("pid", "w").write(str(os.getpid()))
until("away"); lock("posix", fcntl.F_UNLCK); lock("posix"); open("taken", "w").write("yes")
until("here"); lock("posix", fcntl.F_UNLCK); open("left", "w").write("yes")
until("free")
for name in names: lock(name, fcntl.F_UNLCK)
open("freed", "w").write("yes"); until("end")
`;

// For each input line, tries the named locks. Prints the locks that it acquired, followed by an empty line.
const INTRUDER = `${COMMON}
import sys
for line in sys.stdin:
    for name in line.split():
        try: lock(name); lock(name, fcntl.F_UNLCK); print("got", name)
        except BlockingIOError: pass
    print(flush=True)
`;

test('denies local processes a lock that a migrating program took at home or remotely, until its release', async () => {
  const { baseline, migrated } = await compareWithMigration(
    lab,
    `mkdir -p ~/locks; cd ~/locks; rm -f *
cat >holder.py <<'END'
${HOLDER}END
cat >intruder.py <<'END'
${INTRUDER}END
krgrun --home python3 holder.py & until_file pid; pid=$(cat pid)
tries() { while [ ! -e stop ]; do echo $1; sleep 0.005; done | python3 intruder.py | grep got; rm stop; }
tries 'flock ofd posix' & hop $pid n2; echo >stop; wait $!
echo >away; until_file taken
tries 'flock ofd posix' & hop $pid n3; hop $pid n2; echo >stop; wait $!
echo >here; until_file left; tries 'flock ofd' & hop $pid n1; hop $pid n3; echo >stop; wait $!
echo >free; until_file freed; echo flock ofd posix | python3 intruder.py; echo >end; wait $pid; echo $?`,
  );
  expect(baseline).toBe('got flock\ngot ofd\ngot posix\n\n0\nexit 0\n');
  expect(migrated).toBe(baseline);
});

// A restart cannot take over a lock, so the restarted program would rely on a lock that it no longer holds.
test.each([
  ['flock', 'F_WRLCK', 'holds-file-lock'],
  ['ofd', 'F_RDLCK', 'holds-file-lock'],
  ['posix', 'F_RDLCK', 'lock-cannot-migrate'],
  ['posix', 'F_WRLCK', 'lock-cannot-migrate'],
])('checkpoints a remote program only after the release of its lock: %s, %s', async (name, kind, code) => {
  const { stdout } = await runAsUser(`cat >holder.py <<'END'
${COMMON}
lock("${name}", fcntl.${kind}); open("locked", "w"); until("free")
lock("${name}", fcntl.F_UNLCK); open("freed", "w"); until("end")
END
krgrun --node n2 python3 holder.py </dev/null >/dev/null 2>&1 &
until [ -e locked ]; do sleep 0.02; done; checkpoint $! 2>&1
echo >free; until [ -e freed ]; do sleep 0.02; done; checkpoint $! | grep Version; echo >end; wait`);
  expect(stdout).toMatch(
    new RegExp(`^checkpoint: .* cannot be checkpointed: .*\\[${code}\\]\\nVersion: 1\\n$`),
  );
});

// Repeatedly upgrades a read lock to a write lock, as SQLite does before writing. Prints the number of failed
// upgrades.
const UPGRADER = `
import fcntl, os, time
file = os.open("data", os.O_RDWR | os.O_CREAT); refused = 0; open("pid", "w").write(str(os.getpid()))
while not os.path.exists("stop"):
    fcntl.lockf(file, fcntl.LOCK_SH); time.sleep(0.002)
    try: fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError: refused += 1
    if os.urandom(1)[0] < 16: fcntl.lockf(file, fcntl.LOCK_UN)
print(refused)
`;

test('never blocks a program on its own lock from before a migration', async () => {
  const script = `rm -rf ~/upgrade; mkdir ~/upgrade; cd ~/upgrade; cat >program.py <<'END'
${UPGRADER}END
krgrun --home python3 program.py & while [ ! -s pid ]; do sleep 0.02; done
for node in n2 n3 n1 n2 n1 n3 n1 n2 n1; do migrate $(cat pid) $node || exit; sleep 0.1; done; echo >stop; wait`;
  const { stdout } = await lab.exec('n1', ['bash', '-c', script], { timeoutMs: 50_000 });
  expect(stdout).toBe('0\n');
});

// Holds an exclusive lock on the database from its first statement onward.
const EXCLUSIVE = `
import os, sqlite3, time
db = sqlite3.connect("alone", isolation_level=None); db.execute("pragma locking_mode=exclusive")
db.execute("create table t (a)"); count = 0; open("pid", "w").write(str(os.getpid()))
while not os.path.exists("stop"): db.execute("insert into t values (?)", (count,)); count += 1; time.sleep(0.001)
print(count - db.execute("select count(*) from t").fetchone()[0], flush=True); os.kill(os.getpid(), 9)
`;

test('migrates a program that keeps a database locked', async () => {
  const other = `sqlite3 alone "insert into t values ('other')"`;
  const script = `rm -rf ~/alone; mkdir ~/alone; cd ~/alone; cat >program.py <<'END'
${EXCLUSIVE}END
krgrun --home python3 program.py & while [ ! -s pid ]; do sleep 0.02; done
for node in n2 n3; do migrate $(cat pid) $node || exit; ${other}; done
migrate $(cat pid) n1; echo >stop; wait; ${other}; sqlite3 alone 'select count(*) = max(rowid) from t'
while pgrep -x krg-locks >/dev/null; do sleep 0.1; done`;
  const { stdout, stderr } = await lab.exec('n1', ['bash', '-c', script], { timeoutMs: 50_000 });
  expect(stderr.match(/database is locked|\[(lock-cannot-migrate|holds-file-lock)\]/g)).toHaveLength(3);
  expect(stdout).toBe('0\n1\n');
});

// Inserts rows into a database and prints the errors that occurred. argv: name, row count (0 means until the
// file `stop` exists).
const WRITER = `
import os, sqlite3, sys, time
name, count = sys.argv[1], int(sys.argv[2])
db, done, errors = None, 0, set()
while done < count or (count == 0 and not os.path.exists("stop")):
    try:
        db = db or sqlite3.connect("data", isolation_level=None, timeout=0.1 if name == "other" else 20)
        db.execute("insert into t values (?, ?)", (name, done)); done += 1
        if done == 1: open(name, "w").write(str(os.getpid()))
    except sqlite3.Error as error:
        if name == "local" and "protocol" in str(error): continue  # SQLite waits only 10 s for the recall
        errors.add(str(error))
        if count: break
    time.sleep(0.001)
open(name + ".done", "w").write(str(done)); print(name, *errors)
`;

test('restricts a SQLite database in WAL mode to one node, and migrates it with its program', async () => {
  const script = `rm -rf ~/wal; mkdir ~/wal; cd ~/wal; cat >writer.py <<'END'
${WRITER}END
python3 -c 'import sqlite3; db = sqlite3.connect("data"); db.execute("pragma journal_mode=wal"); db.execute("create table t (a, b)")'
krgrun --home python3 writer.py mover 0 & while [ ! -s mover ]; do sleep 0.02; done
for node in n2 n3; do migrate $(cat mover) $node || exit; done; krgrun --node n2 python3 writer.py other 1
krgrun --node n3 python3 writer.py guest 1
for node in n1 n2; do migrate $(cat mover) $node || exit; done; python3 writer.py local 1
echo >stop; wait; python3 writer.py home 1
python3 -c 'import sqlite3; print(*sqlite3.connect("data").execute("select a, count(*) = max(b) + 1 from t group by a"))
print(sqlite3.connect("data").execute("select count(*) from t where a = ?", ("mover",)).fetchone()[0] - int(open("mover.done").read()))'`;
  const { stdout, stderr } = await lab.exec('n1', ['bash', '-c', script], { timeoutMs: 110_000 });
  expect(stdout + stderr).toBe(
    `other locking protocol\nguest\nlocal\nmover\nhome\n('guest', 1) ('home', 1) ('local', 1) ('mover', 1)\n0\n`,
  );
}, 120_000);

// A parent and its child map the file `data`, and read-lock the bytes 1 and 2 until the file `end` exists.
const MAPPING_LOCKER = `
import fcntl, mmap, os, time
child = os.fork(); file = os.open("data", os.O_RDWR); memory = mmap.mmap(file, 1)
fcntl.lockf(file, fcntl.LOCK_SH, 1, 1 if child else 2); open("pid" if child else "child", "w").write(str(os.getpid()))
while not os.path.exists("end"): time.sleep(0.02)
if child: os.wait()
`;

// Prints for each of the first three bytes whether the byte is locked.
const LOCK_PROBE = `
import fcntl, os
for byte in range(3):
    try: fcntl.lockf(os.open("data", os.O_RDWR), fcntl.LOCK_EX | fcntl.LOCK_NB, 1, byte); print("free")
    except BlockingIOError: print("locked")
`;

// CRIU closes a descriptor of each mapped file after it has taken the locks, which releases POSIX locks.
test('keeps the locks on a mapped file when the program returns home', async () => {
  const { stdout, stderr } = await runAsUser(`printf . >data
krgrun --home python3 -c '${MAPPING_LOCKER}' & until [ -s pid -a -s child ]; do sleep 0.02; done
for round in 1 2; do migrate $(cat pid) n2 && migrate $(cat pid) n1 && python3 -c '${LOCK_PROBE}'; done
echo >end; wait $!; echo $?; python3 -c '${LOCK_PROBE}'`);
  expect(stdout + stderr).toBe(`${'free\nlocked\nlocked\n'.repeat(2)}0\nfree\nfree\nfree\n`);
});

// The child locks byte 2 of `data` through the parent's descriptor, or through a later one of its own. In
// both cases, a return home attaches the lock to the parent's descriptor, which has the lower number.
test.each([
  ['an inherited descriptor', 'file, fcntl.LOCK_SH', ['n2', 'n3', 'n1']],
  ['an inherited descriptor, for writing', 'file, fcntl.LOCK_EX', ['n2']],
  ['a second descriptor', 'os.open("data", os.O_RDWR), fcntl.LOCK_SH', ['n2', 'n1', 'n2']],
])('keeps the lock that a child has taken through %s', async (_, lock, nodes) => {
  const locker = `
import fcntl, os, time
file = os.open("data", os.O_RDWR)
if os.fork(): os.wait(); exit()
fcntl.lockf(${lock}, 1, 2); open("pid", "w").write(str(os.getppid()))
while not os.path.exists("end"): time.sleep(0.02)
`;
  const { stdout, stderr } = await runAsUser(`printf . >data
krgrun --home python3 -c '${locker}' & until [ -s pid ]; do sleep 0.02; done
for node in ${nodes.join(' ')}; do migrate $(cat pid) $node && python3 -c '${LOCK_PROBE}'; done
echo >end; wait $!; echo $?; python3 -c '${LOCK_PROBE}'`);
  expect(stdout + stderr).toBe(`${'free\nfree\nlocked\n'.repeat(nodes.length)}0\nfree\nfree\nfree\n`);
});

// FUSE passes no locks on directories or named pipes to the home node.
test.each(['mkdir', 'mkfifo'])('never drops the lock on a %s object in a migration', async (create) => {
  const script = `${create} object
wait_for_end='echo $$ >pid; until [ -e end ]; do sleep 0.05; done'
try() { until [ -s pid ]; do sleep 0.02; done; migrate $(cat pid) n2 2>&1 | grep -o holds-file-lock
  python3 -c 'import fcntl, os; fcntl.flock(os.open("object", os.O_NONBLOCK), fcntl.LOCK_EX | fcntl.LOCK_NB)' 2>&1 | grep -o ^Blocking
  echo >end; wait; rm pid end; }
krgrun --home python3 -c 'import fcntl, os, sys; fd = os.open("object", os.O_NONBLOCK); fcntl.flock(fd, fcntl.LOCK_EX)
os.set_inheritable(fd, True); os.execlp("sh", "sh", "-c", sys.argv[1])' "$wait_for_end" & try
${create === 'mkdir' ? 'krgrun --home flock object sh -c "$wait_for_end" & try' : ''}`;
  const { stdout } = await runAsUser(script);
  // The parent of `flock DIRECTORY COMMAND` keeps the lock at home, so the command can migrate.
  expect(stdout).toBe(`holds-file-lock\nBlocking\n${create === 'mkdir' ? 'Blocking\n' : ''}`);
});

// Maps the file `data` and closes the descriptor. For each input line "OFFSET TEXT", writes the text through
// the mapping and prints the first eight bytes. If the file is longer, a thread keeps incrementing and
// verifying a counter behind those bytes.
const MAPPER = `
import ctypes, os, sys, threading, time
libc = ctypes.CDLL(None); libc.mmap.restype = ctypes.c_void_p; file = os.open("data", os.O_RDWR)
memory = (ctypes.c_char * 8).from_address(libc.mmap(None, 4096, 3, 1, file, ctypes.c_long(0))); os.close(file)
print(os.getpid(), flush=True)
def count(counter=ctypes.c_long.from_address(ctypes.addressof(memory) + 8), expected=0):
    while counter.value == expected: expected += 1; counter.value = expected; time.sleep(0.0001)
    print("lost an update", flush=True)
if os.path.getsize("data") > 8: threading.Thread(target=count, daemon=True).start()
for offset, text in map(str.split, sys.stdin):
    memory[int(offset):int(offset) + len(text)] = text.encode(); print(memory.raw.decode(), flush=True)
`;
// `start NAME NODE` starts a mapper, `put NAME OFFSET TEXT` writes, and `stop NAME` prints the exit status.
const MAPPER_SETUP = `printf ........ >data; declare -A pids jobs inputs outputs
start() { mkfifo $1.in $1.out; (for fd in \${inputs[@]}; do exec {fd}>&-; done
  cat $1.in | krgrun --node $2 python3 -c '${MAPPER}' 2>&1 | cat >$1.out; exit \${PIPESTATUS[1]}) 2>/dev/null & jobs[$1]=$!
  exec {fd}>$1.in; inputs[$1]=$fd; exec {fd}<$1.out; outputs[$1]=$fd; read -u $fd "pids[$1]"; }
put() { echo $2 $3 >&\${inputs[$1]}; read -u \${outputs[$1]} line; echo "\${line//$PWD/.}"; }
stop() { fd=\${inputs[$1]}; exec {fd}>&-; unset "inputs[$1]"; cat <&\${outputs[$1]}; wait \${jobs[$1]}; echo $1 $?; }
`;

test('lets only one node at a time use a shared writable mapping, and tells the second node why', async () => {
  const refused = 'krg: cannot use the shared writable mapping of ./data';
  const { stdout } = await runAsUser(`${MAPPER_SETUP}
start a n1; put a 0 a; start b n2; put b 1 b; stop b; stop a
start c n2; put c 2 c; start d n3; put d 3 d; stop d; start e n2; put e 4 e; stop c; stop e
start f n3; put f 5 f; stop f; cat data`);
  expect(stdout.split('\n').map((line) => line.split(',')[0])).toEqual([
    ...['a.......', refused, 'b 135', 'a 0'],
    ...['a.c.....', refused, 'd 135', 'a.c.e...', 'c 0', 'e 0'],
    ...['a.c.ef..', 'f 0', 'a.c.ef..'],
  ]);
}, 120_000);

test('respects the mapping of a local process whose main thread has exited', async () => {
  const { stdout } = await runAsUser(`${MAPPER_SETUP}
python3 -c 'import ctypes, mmap, os; libc = ctypes.CDLL(None); memory = mmap.mmap(os.open("data", os.O_RDWR), 8)
libc.pthread_create(ctypes.byref(ctypes.c_ulong()), None, libc.pause, None); libc.syscall(60, 0)' & holder=$!
until grep -q zombie /proc/$holder/status; do sleep 0.05; done
start b 'n2 --lock'; put b 1 b; stop b; kill $holder`);
  expect(stdout).toMatch(/^krg: cannot use the shared writable mapping of \.\/data.*\nb 135\n$/);
});

test('loses no bytes if a local process writes a file that a remote process has mapped', async () => {
  const { stdout } = await runAsUser(`${MAPPER_SETUP}
start a 'n2 --lock'; put a 0 a; start b n1; put b 1 b >/dev/null; put a 2 a >/dev/null; put b 3 b >/dev/null
stop a; stop b; cat data`);
  expect(stdout).toBe('a.......\na 0\nb 0\nabab....');
});

test('takes the unwritten changes of a mapping along in a migration', async () => {
  const { stdout } = await runAsUser(`${MAPPER_SETUP}
truncate -s 16 data; start a n1; put a 0 a; offset=0
for node in n2 n3 n1 n2 n1; do migrate \${pids[a]} $node; put a $((++offset)) $offset; done; stop a; head -c 8 data`);
  expect(stdout).toBe('a.......\na1......\na12.....\na123....\na1234...\na12345..\na 0\na12345..');
});

// A named semaphore is a mapped file without a descriptor. Post-copy keeps the remote copy of the program alive,
// so only CRIU's close of the file writes the dirty page back in time.
test('keeps the value of a named semaphore when a running program returns home', async () => {
  const { stdout } = await runAsUser(`cat > counter.py <<'EOF'
import multiprocessing, os, select
semaphore, count, ballast = multiprocessing.get_context('spawn').Semaphore(0), 0, os.urandom(32 << 20)
while semaphore.get_value() == count:
    semaphore.release(); count += 1
    if not select.select([0], [], [], 0.01)[0]: continue
    if not os.read(0, 1): break
    print('equal', flush=True)
EOF
coproc COUNTER { exec krgrun --home python3 counter.py; }
pid=$COUNTER_PID
compare() { echo >&\${COUNTER[1]}; read -r result <&\${COUNTER[0]}; echo $result; }
compare; for node in n2 n1 n3 n1; do migrate --mode postcopy $pid $node >/dev/null && compare; done
exec {COUNTER[1]}>&-; wait`);
  expect(stdout).toBe('equal\n'.repeat(5));
});

test('brings the owner of a mapped file home when a local process maps the file', async () => {
  const { stdout } = await runAsUser(`${MAPPER_SETUP}
start a n2; put a 0 a; start b n1; put b 1 b >/dev/null
until [ $(krgps -o node= -p \${pids[a]}) = n1 ]; do sleep 0.1; done; put a 2 a; put b 3 b; stop a; stop b`);
  expect(stdout).toBe('a.......\naba.....\nabab....\na 0\nb 0\n');
});

test('keeps recalling the owner of a mapped file for as long as a local process uses the file', async () => {
  // The first series of attempts ends after 5 s.
  const { stdout } = await runAsUser(`${MAPPER_SETUP}
start a 'n2 --lock'; put a 0 a; start b n1; sleep 9
until krgcapset --unlock --pid \${pids[a]} >/dev/null; do sleep 0.1; done
until [ $(krgps -o node= -p \${pids[a]}) = n1 ]; do sleep 0.1; done; put b 1 b; stop a; stop b`);
  expect(stdout).toBe('a.......\nab......\na 0\nb 0\n');
}, 120_000);

// Gets a writable mapping of the page in the file `data` without a page fault that reaches the file server.
// Writes the page back, waits for a line on stdin, and writes again.
const CACHED_MAPPER = `
import ctypes, os, sys
libc = ctypes.CDLL(None); libc.mmap.restype = ctypes.c_void_p; file = os.open("data", os.O_RDWR)
page = ctypes.c_void_p(libc.mmap(None, 4096, 1, 1, file, ctypes.c_long(0))); ctypes.string_at(page, 1)
libc.mprotect(page, 4096, 3); ctypes.memmove(page, b"a", 1); libc.msync(page, 4096, 4); print("written", flush=True)
input(); ctypes.memmove(page, b"b", 1); print("written", flush=True); sys.stdin.read()
`;

test('gives a file to the node that has made a mapping of cached pages writable', async () => {
  const { stdout } = await runAsUser(`printf . >data; mkfifo in out
cat in | krgrun --node n2 python3 -c '${CACHED_MAPPER}' | cat >out & exec 3>in 4<out
read -u 4; echo >&3; read -u 4
krgrun --node n3 python3 -c 'import mmap, os; mmap.mmap(os.open("data", os.O_RDWR), 1)[0] = 0' 3>&- 4<&-
echo $?; exec 3>&-; wait; cat data`);
  expect(stdout).toBe('135\nb');
});

// Locks the byte argv[1], and waits until the other process has locked the other byte. Prints whether F_GETLK
// names that process, and then waits for the other byte.
const CROSSWISE = `
import errno, fcntl, os, struct, sys, time
def report(line): os.write(1, (line + os.linesep).encode())  # one write, because the processes share a pipe
mine = int(sys.argv[1]); other = 1 - mine; file = os.open("bytes", os.O_RDWR)
fcntl.lockf(file, fcntl.LOCK_EX, 1, mine); os.symlink(str(os.getpid()), f"locked{mine}")
while not os.path.lexists(f"locked{other}"): time.sleep(0.01)
query = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, other, 1, 0)
holder = struct.unpack("hhqqi4x", fcntl.fcntl(file, fcntl.F_GETLK, query))[4]
if len(sys.argv) > 2: report("holder " + str(str(holder) == os.readlink(f"locked{other}")))
try: fcntl.lockf(file, fcntl.LOCK_EX, 1, other)
except OSError as error: report(errno.errorcode[error.errno])
`;

test('detects a deadlock within a remote node and with the home node, and names a holder on the same node', async () => {
  const { stdout } = await runAsUser(`: >bytes; run() { krgrun --node $1 python3 -c '${CROSSWISE}' $2 $3; }
(run n2 0 query & run n2 1 query; wait) | sort; rm locked*; run n1 0 & run n2 1; wait`);
  expect(stdout).toBe('EDEADLOCK\nholder True\nholder True\nEDEADLOCK\n');
});

// Locks the byte argv[1] of a ring of argv[2] bytes, and then waits for the next byte.
const RING = `
import errno, fcntl, os, sys, time
mine, count = map(int, sys.argv[1:]); other = (mine + 1) % count; file = os.open("bytes", os.O_RDWR)
fcntl.lockf(file, fcntl.LOCK_EX, 1, mine); os.mkdir(f"locked{mine}")
while not os.path.exists(f"locked{other}"): time.sleep(0.01)
try: fcntl.lockf(file, fcntl.LOCK_EX, 1, other)
except OSError as error: print(errno.errorcode[error.errno])
`;

test.each(['n2 n3', 'n2 n3 n2 n3'])('fails exactly one lock call of a deadlock among %s', async (nodes) => {
  const { stdout, stderr } = await runAsUser(`: >bytes; set -- ${nodes}; byte=0
for node; do krgrun --node $node python3 -c '${RING}' $byte $# & ((byte++)); done; wait`);
  expect(stdout + stderr).toBe('EDEADLOCK\n');
});

test('denies writes to a program that runs on another node, until the program exits', async () => {
  const { stdout } = await runAsUser(`cp /bin/dash sim
job='echo >up; until [ -e end ]; do sleep 0.05; done'; started() { until [ -e up ]; do sleep 0.02; done; }
overwrite() { "$@" cp /bin/dash sim 2>&1 | grep -o 'Text file busy' || echo copied; }
finish() { echo >end; wait $!; echo status $?; rm up end; until cp /bin/dash sim 2>/dev/null; do sleep 0.02; done; }
krgrun --node n2 sh -c 'cat sim >/dev/null; ./sim -c "$0"' "$job" & started; overwrite; overwrite krgrun --node n3; finish
krgrun --home ./sim -c "\${job/sleep 0.05/:}" & started; overwrite krgrun --node n2
for node in n2 n3; do migrate $! $node; overwrite; done; finish
exec 3>>sim; krgrun --node n2 sh -c './sim -c :' 3>&- 2>&1 | grep -o 'Text file busy'; exec 3>&-
krgrun --node n2 sh -c 'for i in $(seq 20); do cp /bin/dash sim && ./sim -c : || exit; done; echo rebuilt' 2>&1`);
  const busy = 'Text file busy\n';
  expect(stdout).toBe(`${busy.repeat(2)}status 0\n${busy.repeat(3)}status 0\n${busy}rebuilt\n`);
});

test('keeps denying writes to a remote program after its holder on the home node is killed', async () => {
  const script = `cd $(mktemp -d); cp /bin/dash sim
holder() { for exe in /proc/[0-9]*/exe; do [ $exe -ef sim ] && cut -d/ -f3 <<<$exe; done; }
krgrun --node n2 sh -c './sim -c "echo >up; until [ -e end ]; do sleep 0.05; done"' &
until [ -e up ]; do sleep 0.02; done
for round in 1 2; do
  old=$(holder); kill -9 $old
  until new=$(holder); [ -n "$new" -a "$new" != "$old" ]; do sleep 0.02; done
  cp /bin/dash sim 2>&1 | grep -o 'Text file busy'
done
echo >end; wait $!; echo status $?; until cp /bin/dash sim 2>/dev/null; do sleep 0.02; done; rm -r $PWD`;
  const output = await lab.output('n1', ['bash', '-c', script], { cwd: '/' });
  expect(output).toBe('Text file busy\nText file busy\nstatus 0');
});

// /dev/shm is a mount of its own. tail would poll on the lab's overlay, and also if it started on FUSE.
test("makes tail -f on a remote node follow root's log, which is written at home and on a third node", async () => {
  const script = `cd $(mktemp -d -p /dev/shm); chmod 755 .; echo start >log
as_user='setpriv --reuid 1000 --regid 1000 --clear-groups'
next() { read -t 30 -u 3 line; echo $line; }
exec 3< <($as_user sh -c 'echo $$; exec krgrun --home tail -f log'); read -u 3 tail; next
until grep -qs ^inotify /proc/$tail/fdinfo/*; do sleep 0.05; done
$as_user migrate $tail n2; echo home >>log; next; krgrun --node n3 sh -c 'echo n3 >>log'; next
$as_user migrate $tail n3; echo moved >>log; next; kill $tail; rm -r $PWD`;
  const { stdout, stderr } = await lab.exec('n1', ['bash', '-c', script], { cwd: '/', timeoutMs: 110_000 });
  expect(stdout + stderr).toBe('start\nhome\nn3\nmoved\n');
}, 120_000);
