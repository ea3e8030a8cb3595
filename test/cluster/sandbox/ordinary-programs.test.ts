// Tests that ordinary programs keep their temporary files and shared memory across migrations. The user's
// home directory is on a simulated file server that admits only that user. Only n1 and n2 mount that
// directory, and each node has its own disk.
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { release } from 'node:os';
import { join } from 'node:path';
import { isKernelAtLeast } from '../../../agent/platform/linux/kernel-features';
import { startLab, type Lab } from '../../helpers/lab';
import { compileFixture, eventually, migrateTo, scratchDirectory, tryMigrate } from '../../helpers/migration';
import type { CommandResult, TestProcess } from '../../helpers/running';

const ALICE = '51000';
const HOME = '/home/alice';
const AS_ALICE = ['setpriv', '--reuid', ALICE, '--regid', ALICE, '--clear-groups', 'env', `HOME=${HOME}`];
const scratch = scratchDirectory();
const server = join(scratch.path, 'server');
let lab: Lab;

beforeAll(async () => {
  mkdirSync(server);
  execFileSync('mount', ['-t', 'tmpfs', '-o', `mode=700,uid=${ALICE},gid=${ALICE}`, 'server', server]);
  process.env.KRG_FAILPOINTS = '1';
  const fileServerProgram = compileFixture('far-home', scratch.path);
  lab = await startLab({ nodes: 3, disks: 'own' });
  for (const node of ['n1', 'n2']) {
    await lab.output(node, ['mkdir', '-p', HOME], { cwd: '/' });
    await lab.spawn(node, [fileServerProgram, server, HOME], { cwd: '/' }).waitForOutput(/ready/);
  }
});
afterAll(async () => {
  await lab.stop();
  execFileSync('umount', [server]);
  scratch.remove();
});

const SHELL = `
  d=$(mktemp -d); seq 1000 >$d/a
  echo $$ >pid; while [ ! -e go ]; do sleep 0.1; done
  seq 1000 >$d/b; cmp $d/a $d/b && wc -l <$d/b; rm -r $d`;

// Maps a performance counter file, as every running JVM does. Also keeps a file open in the user's home
// directory, which root cannot read.
const JAVA = `
import mmap, os, pathlib, time
place = pathlib.Path('/tmp/hsperfdata_alice'); place.mkdir(exist_ok=True); file = place / str(os.getpid())
with open(file, 'w+b') as data: data.truncate(32768); counters = mmap.mmap(data.fileno(), 32768)
pathlib.Path('kept').write_text('kept'); kept = open('kept')
counters[:6] = b'before'; pathlib.Path('pid').write_text(str(os.getpid()))
while not os.path.exists('go'): counters[100] = (counters[100] + 1) % 256; time.sleep(0.01)
kept.seek(2); print(counters[:6].decode(), file.read_bytes()[:6].decode(), kept.read()); file.unlink()`;

// Uses named semaphores, shared memory, Python's resource tracker process for both, and a file in /dev/shm
// that no process has open during the migration.
const SPAWN = `
import multiprocessing, os, time
from multiprocessing import shared_memory
def add(lock, name, queue):
    memory = shared_memory.SharedMemory(name)
    while memory.buf[0] < 200:
        with lock:
            while memory.buf[0] == 100 and not os.path.exists('go'): time.sleep(0.01)
            count = memory.buf[0] + 1; time.sleep(0.001); memory.buf[0] = min(count, 200)
    queue.put(open('/dev/shm/' + name + '.kept').read())
if __name__ == '__main__':
    context = multiprocessing.get_context('spawn')
    lock, queue, memory = context.Lock(), context.Queue(), shared_memory.SharedMemory(create=True, size=1 << 20)
    with open('/dev/shm/' + memory.name + '.kept', 'w') as kept: kept.write('kept')
    adding = [context.Process(target=add, args=(lock, memory.name, queue)) for _ in range(2)]
    for one in adding: one.start()
    while memory.buf[0] < 100: time.sleep(0.01)
    with open('pid', 'w') as file: file.write(str(os.getpid()))
    said = [queue.get() for _ in adding]
    for one in adding: one.join()
    later = context.Process(target=add, args=(lock, memory.name, queue)); later.start(); later.join()
    print(memory.buf[0], said, queue.get(), [one.exitcode for one in adding])
    os.unlink('/dev/shm/' + memory.name + '.kept'); memory.close(); memory.unlink()`;

// Requests each new process from Python's fork server through one Unix socket. The new process reaches the
// shared dictionary through another Unix socket.
const FORKSERVER = `
import multiprocessing, os
def add(known): known['count'] += 1
if __name__ == '__main__':
    context = multiprocessing.get_context('forkserver')
    with context.Manager() as manager:
        known, codes = manager.dict(count=0), []
        def one():
            process = context.Process(target=add, args=(known,)); process.start(); process.join()
            codes.append(process.exitcode)
        one()
        with open('pid', 'w') as file: file.write(str(os.getpid()))
        while not os.path.exists('go'): one()
        one()
        print(set(codes), known['count'] == len(codes))`;

// Shares memory as LMDB does: through a mapped and locked file that contains a robust mutex.
const LMDB = `
import ctypes, fcntl, mmap, os, time
libc = ctypes.CDLL(None); file = open('lock.mdb', 'w+b'); file.truncate(4096); memory = mmap.mmap(file.fileno(), 4096)
fcntl.lockf(file, fcntl.LOCK_SH, 1, 0)
kind, mutex = ctypes.create_string_buffer(8), ctypes.byref(ctypes.c_char.from_buffer(memory))
libc.pthread_mutexattr_init(kind); libc.pthread_mutexattr_setpshared(kind, 1); libc.pthread_mutexattr_setrobust(kind, 1)
libc.pthread_mutex_init(mutex, kind); codes, count = set(), 0
while not os.path.exists('go'):
    codes.add(libc.pthread_mutex_lock(mutex)); codes.add(int.from_bytes(memory[1024:1028], 'little') - count)
    count += 1; memory[1024:1028] = count.to_bytes(4, 'little'); time.sleep(0.01)
    codes.add(libc.pthread_mutex_unlock(mutex))
    if count == 1: open('pid', 'w').write(str(os.getpid()))
print(codes)`;

const PROGRAMS = {
  'a temporary directory': { command: ['sh', '-c', SHELL], expectedOutput: '1000' },
  "a JVM's counters, and an open file": {
    command: ['python3', '-c', JAVA],
    expectedOutput: 'before before pt',
  },
  "memory and locks of Python's spawn": {
    command: ['python3', 'program.py'],
    program: SPAWN,
    expectedOutput: "200 ['kept', 'kept'] kept [0, 0]",
  },
  "sockets of Python's forkserver": {
    command: ['python3', 'program.py'],
    program: FORKSERVER,
    expectedOutput: '{0} True',
  },
  'an LMDB database': {
    command: ['python3', 'program.py'],
    program: LMDB,
    expectedOutput: '{0}',
    place: '/var/tmp/lmdb',
  },
};

const runAsAlice = (...args: readonly string[]): Promise<CommandResult> =>
  lab.exec('n1', [...AS_ALICE, ...args], { cwd: '/' });

/**
 * Starts a program as alice in a new directory. Resolves when the program has written its PID to the file
 * `pid`.
 */
async function startProgram(
  command: readonly string[],
  program: string,
  directory: string,
): Promise<StartedProgram> {
  const script = 'mkdir $0; cd $0; cat >program.py; exec "$@" </dev/null';
  const krgrun = [join(__dirname, '../../../native/build/krgrun'), '--node', 'n1'];
  const args = [...AS_ALICE, 'sh', '-c', script, directory, ...krgrun, ...command];
  const run = lab.spawn('n1', args, { cwd: '/', stdin: program });
  const { stdout } = await eventually(
    () => runAsAlice('cat', `${directory}/pid`),
    (answer) => answer.stdout.trim() !== '',
  );
  return { run, pid: Number(stdout), directory };
}

interface StartedProgram {
  readonly run: TestProcess;
  readonly pid: number;
  readonly directory: string;
}

/** Runs a migration that fails after the restore on the target and before the home node commits. */
async function abortMigration(pid: number, node: string): Promise<void> {
  const failpoint = '/run/krg/failpoints/home-restored';
  await lab.output('n1', ['sh', '-c', `echo fail >${failpoint}`], { cwd: '/' });
  expect(await tryMigrate(lab, pid, node)).toMatchObject({ ok: false });
  await lab.output('n1', ['rm', failpoint], { cwd: '/' });
}

// Opens a database as LMDB does (mdb_env_setup_locks), prints the counter in the shared memory, and
// increments the counter. Keeps the database open until its input ends.
const LMDB_OPENER = `
import fcntl, mmap, os, sys
lock = os.open('/var/tmp/lock.mdb', os.O_RDWR | os.O_CREAT); print('pid', os.getpid(), flush=True)
try: fcntl.lockf(lock, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 0); os.ftruncate(lock, 4096); state = 'alone'
except OSError: print('busy', flush=True); fcntl.lockf(lock, fcntl.LOCK_SH, 1, 0); state = 'waited'
memory = mmap.mmap(lock, 4096); count = memory[0]; fcntl.lockf(lock, fcntl.LOCK_SH, 1, 0)
fcntl.lockf(lock, fcntl.LOCK_EX, 1, os.getpid()); print('open', state, count, flush=True)
sys.stdin.read(); memory[0] += 1`;

test('allows an LMDB database to be open on only one node at a time, and makes the other nodes wait', async () => {
  const krgrun = join(__dirname, '../../../native/build/krgrun');
  const open = (node: string, ...flags: string[]): TestProcess =>
    lab.spawn('n1', [...AS_ALICE, krgrun, '--node', node, ...flags, 'python3', '-c', LMDB_OPENER], {
      cwd: '/',
    });
  const close = async (program: TestProcess): Promise<string> => {
    program.stdin.end();
    const { stdout, stderr } = await program.result();
    return stdout.replace(/^pid \d+\n/, '') + stderr;
  };
  const first = open('n1');
  const pid = Number((await first.waitForOutput(/pid (\d+)\nopen/))[1]);
  const sharer = open('n1');
  await sharer.waitForOutput(/open/);
  expect(await tryMigrate(lab, pid, 'n2')).toMatchObject({ error: { code: 'shared-memory' } });
  expect(await close(sharer)).toBe('busy\nopen waited 0\n');
  for (const node of ['n2', 'n3']) await migrateTo(lab, pid, node);
  let previous = first;
  const outputs = [];
  for (const node of ['n2', 'n3', 'n1', 'n2']) {
    const next = open(node, '--lock');
    await next.waitForOutput(/busy/);
    outputs.push(await close(previous));
    await next.waitForOutput(/open/);
    previous = next;
  }
  expect([...outputs, await close(previous)]).toEqual([
    'open alone 0\n',
    ...[2, 3, 4, 5].map((count) => `busy\nopen waited ${count}\n`),
  ]);
});

// A local mapping delays the claim, as the frozen original does during post-copy. The sleeps only give a claim the
// time to change the locks after the source has listed them, which used to block the restore.
test('migrates a program onward while the claim of its locked, mapped file is pending', async () => {
  const path = '/var/tmp/pending.mdb';
  const python = (code: string): TestProcess =>
    lab.spawn('n1', [...AS_ALICE, 'python3', '-uc', code], { cwd: '/' });
  const shell = (node: string, script: string): Promise<string> =>
    lab.output(node, ['sh', '-c', `cd /run/krg/failpoints; ${script}`], { cwd: '/' });
  const program = python(LMDB_OPENER.replace('/var/tmp/lock.mdb', path));
  const pid = Number((await program.waitForOutput(/pid (\d+)\nopen/))[1]);
  await shell('n1', 'rm -f home-restored.reached; echo pause >home-restored');
  await shell('n2', 'echo pause >source-detaching; echo pause >source-inspected');
  const departure = migrateTo(lab, pid, 'n2');
  await shell('n1', 'until [ -e home-restored.reached ]; do sleep 0.02; done');
  const mapper = python(
    `import mmap, os; memory = mmap.mmap(os.open('${path}', os.O_RDWR), 0); input('mapped')`,
  );
  await mapper.waitForOutput(/mapped/);
  const claimExpiresMs = performance.now() + 5_000; // CLAIM_TIMEOUT_US in native/sandbox/homefs/home/mapped-files.c
  await shell('n1', 'rm home-restored*');
  await departure;
  const onward = migrateTo(lab, pid, 'n3');
  const failpoints = await shell('n2', 'sleep 1; ls; rm -f source-detaching*');
  // On a stalled machine the claim can expire first, and the freeze is then correct.
  const frozeDuringClaim =
    failpoints.includes('source-detaching.reached') && performance.now() < claimExpiresMs;
  await shell('n2', 'for i in $(seq 15); do [ -e source-inspected.reached ] || sleep 0.1; done');
  mapper.stdin.end('\n');
  await mapper.result();
  await shell('n2', 'sleep 2; rm source-inspected*');
  await onward;
  program.stdin.end();
  expect(frozeDuringClaim).toBe(false);
  expect(await program.result()).toMatchObject({ code: 0, stderr: '' });
});

test("keeps the files that root opened for a user's program across migrations", async () => {
  const directory = `${HOME}/closed`; // root cannot enter this directory
  await runAsAlice('mkdir', directory);
  const program =
    'read line; echo $line; echo $$ >pid; while [ ! -e go ]; do sleep 0.1; done; cat; echo err >&2';
  const krgrun = [join(__dirname, '../../../native/build/krgrun'), '--node', 'n1', 'sh', '-c', program];
  const inDirectory = [...AS_ALICE, 'sh', '-c', 'cd $0; exec "$@"', directory];
  const opened = 'umask 77; seq 3 >/root/in; exec "$@" </root/in >>/root/log 2<>/root/errors';
  const run = lab.spawn('n1', ['sh', '-c', opened, 'sh', ...inDirectory, ...krgrun], { cwd: '/' });
  const { stdout: pid } = await eventually(
    () => runAsAlice('cat', `${directory}/pid`),
    (answer) => answer.stdout.trim() !== '',
  );
  for (const node of ['n2', 'n3', 'n1']) await migrateTo(lab, Number(pid), node);
  await runAsAlice('mkdir', `${directory}/go`);
  expect((await run.result()).code).toBe(0);
  expect(await lab.output('n1', ['cat', '/root/log', '/root/errors'], { cwd: '/' })).toBe('1\n2\n3\nerr');
});

const WAITS_FOR_REQUEST = /^45 /; // recvfrom(2), in /proc/PID/syscall

test("starts CRIU early for a user's program, and makes it wait for the images", async () => {
  const run = lab.spawn('n1', [...AS_ALICE, 'sh', '-c', 'echo $$; while :; do sleep 0.1; done'], {
    cwd: '/',
  });
  const pid = Number((await run.waitForOutput(/^(\d+)$/m))[1]);
  const failpoint = '/run/krg/failpoints/target-arrived';
  await lab.output('n2', ['sh', '-c', `echo pause >${failpoint}`], { cwd: '/' });
  const migration = migrateTo(lab, pid, 'n2');
  // CRIU is the only process in the shim's session that is not one of krg's own programs.
  const criu = `[ -e ${failpoint}.reached ] && for child in $(pgrep -s $(pgrep -d, -f "^[^ ]*krg-shim ${pid} ")); do
    grep -q ^krg- /proc/$child/comm || cat /proc/$child/syscall; done`;
  await eventually(
    () => lab.exec('n2', ['sh', '-c', criu], { cwd: '/' }),
    ({ stdout }) => WAITS_FOR_REQUEST.test(stdout),
  );
  await lab.output('n2', ['rm', failpoint], { cwd: '/' });
  await migration;
  await lab.output('n1', ['kill', String(pid)], { cwd: '/' });
  await run.result();
});

test('preserves the temporary files and shared memory of programs across migrations and back home', async () => {
  const all = Object.entries(PROGRAMS);
  const started = await Promise.all(
    all.map(([, { command, ...options }], index) =>
      startProgram(
        command,
        'program' in options ? options.program : '',
        'place' in options ? options.place : `${HOME}/${index}`,
      ),
    ),
  );
  for (const node of ['n2', 'n3', 'n1'])
    for (const { pid } of started) {
      if (started.slice(-2).some((item) => item.pid === pid)) await abortMigration(pid, node);
      await migrateTo(lab, pid, node);
    }
  await runAsAlice('mkdir', ...started.map(({ directory }) => `${directory}/go`));
  const results = await Promise.all(started.map(({ run }) => run.result()));
  expect(results.map(({ stdout, stderr }, index) => [all[index]?.[0], stdout + stderr])).toEqual(
    all.map(([name, { expectedOutput }]) => [name, `${expectedOutput}\n`]),
  );
  expect(await lab.output('n1', ['ls', '/dev/shm'], { cwd: '/' })).toBe('');
});

// sysfs stands in for CIFS, Ceph or Lustre: fanotify accepts a watch, but entries also change without an event.
test('does not cache the names of a file system that changes without fanotify events', async () => {
  const mount = 'mkdir /devices; mount -t sysfs sysfs /devices';
  await lab.output('n1', ['sh', '-ec', mount], { cwd: '/' });
  const script = 'cd /devices/class/net; echo added*; test -e added0 || echo missing';
  const look = async (): Promise<string> =>
    (
      await lab.output('n1', [...AS_ALICE, 'krgrun', '--node', 'n3', 'sh', '-c', script], { cwd: '/' })
    ).trim();
  expect(await look()).toBe('added*\nmissing');
  await lab.output('n1', ['ip', 'tuntap', 'add', 'name', 'added0', 'mode', 'tun'], { cwd: '/' });
  expect(await look()).toBe('added0');
});

const INOTIFY = `
import ctypes, os, select
libc = ctypes.CDLL(None); events = libc.inotify_init(); libc.inotify_add_watch(events, b'.', 0x100)
print('watching', flush=True)
print(select.select([events], [], [], 30)[0] and os.read(events, 4096)[16:].strip(bytes(1)).decode())`;

const hasWeakIds = isKernelAtLeast(release(), '6.8');
if (!hasWeakIds) console.warn('krg-skip-ok: fanotify watches a FUSE file system only from Linux 6.8');
const testOnLinux68 = hasWeakIds ? test : test['skip'];

// As with a btrfs subvolume, the kernel refuses to watch this file system in a group with other file systems.
testOnLinux68(
  "reports a home process's change on a file system without an ID to a remote watcher",
  async () => {
    const command = [...AS_ALICE, 'env', '-C', HOME];
    const watcher = lab.spawn('n1', [...command, 'krgrun', '--node', 'n3', 'python3', '-c', INOTIFY], {
      cwd: '/',
    });
    await watcher.waitForOutput(/watching/);
    await lab.output('n1', [...command, 'mkdir', 'announced'], { cwd: '/' });
    expect((await watcher.result()).stdout).toBe('watching\nannounced\n');
  },
);
