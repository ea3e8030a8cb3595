// Tests that a user's program migrates only at a safe point, and that state which cannot migrate is refused
// before the freeze with its true reason. State that has left home must be able to migrate again.
import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { RefusalCode } from '../../../proto/errors';
import type { Lab } from '../../helpers/lab';
import { eventually, locateProcess, migrateTo, scratchDirectory } from '../../helpers/migration';
import { refusalStderr, refusalText } from '../../helpers/refusal-matchers';
import type { TestProcess } from '../../helpers/running';
import { sharedLab } from '../../helpers/shared-lab';

const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups'];
// `step(NAME)` prints NAME, and waits for a line of input.
const PYTHON_PRELUDE = `
import ctypes, os, sys
libc = ctypes.CDLL(None)
def step(name): print(name, flush=True); sys.stdin.readline()
`;
const scratch = scratchDirectory();
let lab: Lab;

beforeAll(async () => {
  chmodSync(scratch.path, 0o755);
  lab = await sharedLab();
});
afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

interface Program {
  readonly running: TestProcess;
  readonly pid: number;
}

function freshDirectory(): string {
  const directory = mkdtempSync(join(scratch.path, 'd-'));
  chmodSync(directory, 0o777);
  return directory;
}

/** Starts a command as an ordinary user on n1, and waits until the command prints "ready". */
async function start(argv: readonly string[], cwd = freshDirectory()): Promise<Program> {
  const running = lab.spawn('n1', [...AS_USER, 'sh', '-c', 'echo $$; exec "$@"', 'sh', ...argv], { cwd });
  await running.waitForOutput(/ready/);
  return { running, pid: Number(running.stdout.split('\n')[0]) };
}

const python = (code: string): string[] => ['/usr/bin/python3', '-c', PYTHON_PRELUDE + code];

/** Lets a program continue from its current step, and waits for the given output. */
async function advance({ running }: Program, output: RegExp): Promise<void> {
  running.stdin.write('\n');
  await running.waitForOutput(output);
}

async function finish({ running }: Program): Promise<void> {
  running.stdin.write('\n');
  expect(await running.result()).toMatchObject({ code: 0, stderr: '' });
}

async function refusalOf({ pid }: Program, ...args: readonly string[]): Promise<string> {
  const { code, stderr } = await lab.exec('n1', ['migrate', String(pid), ...args]);
  expect(code).toBe(1);
  return stderr;
}

const failpoint = (name: string, node = 'n1'): string =>
  `/proc/${lab.initPid(node)}/root/run/krg/failpoints/${name}`;

function resumeAtFailpoint(name: string): void {
  rmSync(failpoint(name));
  rmSync(failpoint(`${name}.reached`), { force: true });
}

describe('safe points', () => {
  test('leaves find alone in the middle of a walk, so that it lists every file', async () => {
    const directory = freshDirectory();
    for (const top of ['0', '1']) {
      const leaf = join(directory, 't', top, 'a/b/c/d/e/f/g');
      mkdirSync(leaf, { recursive: true });
      writeFileSync(join(leaf, 'file'), '');
    }
    const action = ['-exec', 'sh', '-c', 'echo ready; read -r line', ';'];
    const find = await start(['find', 't', '-type', 'f', ...action], directory);
    expect(await refusalOf(find, 'n2')).toMatch(refusalStderr('migrate', 'directory-open', directory));
    const listed = await lab.output('n1', ['krgps', '-o', 'cantmove', '-p', String(find.pid)]);
    expect(listed).toMatch(refusalText('directory-open'));
    await advance(find, /ready\nready/);
    await finish(find);
  });

  // cp has no directory open while it asks, and afterwards compares the source with its earlier status.
  test('leaves cp -r alone in the middle of a copy, so that it copies every file', async () => {
    const directory = freshDirectory();
    const files = 'mkdir -p from/d to/d; echo new >from/d/ready; echo old >to/d/ready';
    const cp = await start(['sh', '-c', `${files}; exec cp -riT from to 2>&1`], directory);
    expect(await refusalOf(cp, 'n2')).toMatch(refusalStderr('migrate', 'directory-walk'));
    cp.running.stdin.write('y');
    await finish(cp);
    expect(await lab.output('n1', ['cat', join(directory, 'to/d/ready')])).toBe('new');
  });

  test('notices a directory opened just before the freeze, and migrates once it is closed', async () => {
    const program = await start(
      python(`step('ready'); d = os.scandir(); step('open'); d.close(); step('closed')`),
    );
    writeFileSync(failpoint('home-prepared'), 'pause');
    const refused = refusalOf(program, 'n2');
    await eventually(() => Promise.resolve(existsSync(failpoint('home-prepared.reached'))), Boolean);
    await advance(program, /open/);
    resumeAtFailpoint('home-prepared');
    expect(await refused).toMatch(refusalText('directory-open'));
    await advance(program, /closed/);
    await migrateTo(lab, program.pid, 'n2');
    await finish(program);
  });

  test('waits at home until an O_TMPFILE file is linked, but not for a TemporaryFile', async () => {
    const program = await start(
      python(`import tempfile; os.umask(0o022); own = tempfile.TemporaryFile(dir='.')
create = lambda: os.open('.', os.O_TMPFILE | os.O_RDWR, 0o666)
fd = create(); step('ready')
assert libc.linkat(-100, b'/proc/self/fd/%d' % fd, -100, b'name', 0x400) == 0 # AT_SYMLINK_FOLLOW
os.close(fd); step('linked'); create(); step('created')`),
    );
    expect(await refusalOf(program, 'n2')).toMatch(refusalText('tmpfile-not-linked'));
    await advance(program, /linked/);
    await migrateTo(lab, program.pid, 'n2');
    await advance(program, /created/);
    await migrateTo(lab, program.pid, 'n1');
    await finish(program);
  });

  test('provides for a socket that is opened just before the freeze', async () => {
    const program = await start(
      python(`import socket; step('ready'); server = socket.create_server(('127.0.0.1', 0)); step('open')
socket.create_connection(server.getsockname()).send(b'x'); assert server.accept()[0].recv(1) == b'x'`),
    );
    await migrateTo(lab, program.pid, 'n2');
    writeFileSync(failpoint('home-prepared'), 'pause');
    const migrated = migrateTo(lab, program.pid, 'n1');
    await eventually(() => Promise.resolve(existsSync(failpoint('home-prepared.reached'))), Boolean);
    await advance(program, /open/);
    resumeAtFailpoint('home-prepared');
    await migrated;
    await finish(program);
  });

  test('migrates with --force, after which only a newly opened directory makes a drain wait', async () => {
    const program = await start(
      python(`kept = os.open('/usr', 0); step('ready')
d = os.scandir(); step('open'); d.close(); step('closed')`),
    );
    await lab.output('n1', ['migrate', '--force', String(program.pid), 'n2']);
    await advance(program, /open/);
    const drain = lab.spawn('n1', ['krgadm', 'nodes', 'expel', 'n2']);
    await eventually(
      () => lab.output('n1', ['krgadm', 'log']),
      (log) => refusalText('directory-open', program.pid, 'draining n2').test(log),
    );
    await advance(program, /closed/);
    expect(await drain.result()).toMatchObject({
      code: 0,
      stdout: expect.not.stringContaining('not migrated'),
    });
    // The drain chooses n3 if the load report of the home node is late at that moment.
    expect(['n1', 'n3']).toContain(await locateProcess(lab, program.pid));
    await finish(program);
  });
});

describe('true refusals', () => {
  const EXITED_MAIN_THREAD = `
import threading, time
def work():
    while open('/proc/self/stat').read().split()[2] != 'Z': time.sleep(0.01)
    step('ready'); os._exit(0)
threading.Thread(target=work).start(); libc.syscall(60, 0)`;
  const CGROUP_FILE = `
mount = [line.split()[1] for line in open('/proc/mounts') if ' cgroup2 ' in line][0]
f = open(mount + '/cgroup.procs'); step('ready')`;
  const PROTECTION_KEY = `
import mmap; page = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE); address = ctypes.addressof(ctypes.c_char.from_buffer(page))
assert libc.pkey_mprotect(ctypes.c_void_p(address), 4096, 3, libc.pkey_alloc(0, 0)) == 0; step('ready')`;
  const NUMA_POLICY = `assert libc.syscall(238, 2, ctypes.byref(ctypes.c_long(1)), 64) == 0; step('ready')`;
  const SHADOW_MEMORY = `import mmap; m = mmap.mmap(-1, 14 << 40, mmap.MAP_PRIVATE | 0x4000); step('ready')`;
  const PROC_WATCH = `assert libc.inotify_add_watch(libc.inotify_init(), b'/proc/stat', 2) > 0; step('ready')`;
  const SEMAPHORE = `
id = libc.semget(0, 3, 0o600); assert libc.semctl(id, 2, 16, 1) == 0; step('ready'); libc.semctl(id, 0, 0)`;
  const limited = (limit: string, value: string): string[] =>
    python(`import resource; resource.setrlimit(resource.${limit}, (${value},) * 2); step('ready')`);
  const DNOTIFY = `import fcntl; os.mkdir('d'); fd = os.open('d', 0); os.set_inheritable(fd, True)
fcntl.fcntl(fd, fcntl.F_NOTIFY, fcntl.DN_CREATE); step('ready')`;
  const DELETED_ATTRIBUTES = `f = open('f', 'w+'); os.setxattr('f', 'user.a', b'1'); os.unlink('f'); step('ready')`;
  const DELETED_DIRECTORY = `os.mkdir('d'); os.set_inheritable(os.open('d', 0), True); os.rmdir('d'); step('ready')`;
  const UDP_ERROR = `import select, socket; s = socket.socket(type=socket.SOCK_DGRAM)
s.connect(('127.0.0.1', 9)); s.send(b'x'); select.select([s], [], []); step('ready')`;
  const MLOCKALL = `#include <stdio.h>
#include <sys/mman.h>
int main(void) { return mlockall(MCL_CURRENT | MCL_FUTURE) || puts("ready") < 0 || fflush(stdout) || getchar() < 0; }`;
  const LOCK_ON_FAULT = `libc.mmap.restype = ctypes.c_long; page = ctypes.c_long(libc.mmap(None, 4096, 3, 0x22, -1, 0))
assert libc.mlock2(page, 4096, 1) == 0; step('ready')`;
  const SEAL = `libc.mmap.restype = ctypes.c_long; page = ctypes.c_long(libc.mmap(None, 4096, 1, 0x22, -1, 0))
assert libc.syscall(462, page, ctypes.c_long(4096), ctypes.c_long(0)) == 0; step('ready')`;
  // MFD_HUGETLB, and MAP_SHARED with MAP_NORESERVE, which needs no huge page to be free.
  const HUGE_MEMFD = `fd = os.memfd_create('m', 4); os.ftruncate(fd, 2 << 20)
assert libc.mmap(None, 2 << 20, 1, 0x4001, fd, 0) != -1; os.close(fd); step('ready')`;
  const cases: [string, RefusalCode, string[]][] = [
    ['a deleted file with extended attributes', 'unsupported-kernel-object', python(DELETED_ATTRIBUTES)],
    ['a deleted directory that it could leave through ".."', 'directory-open', python(DELETED_DIRECTORY)],
    ['an unread error of a UDP socket', 'socket-queue-not-empty', python(UDP_ERROR)],
    ['mlockall', 'uses-mlockall', ['sh', '-c', 'echo "$0" | gcc -xc -o p - && exec ./p', MLOCKALL]],
    ['MLOCK_ONFAULT', 'uses-mlock-onfault', python(LOCK_ON_FAULT)],
    ['an exited main thread', 'main-thread-exited', python(EXITED_MAIN_THREAD)],
    [
      'a child that has lost its main thread',
      'main-thread-exited',
      ['sh', '-c', '"$@"; true', 'sh', ...python(EXITED_MAIN_THREAD)],
    ],
    ['an open cgroup file', 'kernel-file-open', python(CGROUP_FILE)],
    [
      'its memory open as a file',
      'kernel-file-open',
      python(`f = open('/proc/self/mem', 'rb'); step('ready')`),
    ],
    ["a sanitizer's shadow memory", 'address-space-too-large', python(SHADOW_MEMORY)],
    ['an inotify watch in /proc', 'inotify-watch-unsupported', python(PROC_WATCH)],
    ['a System V semaphore', 'uses-sysv-ipc', python(SEMAPHORE)],
    ['a pipe in packet mode', 'pipe-in-packet-mode', python(`os.pipe2(os.O_DIRECT); step('ready')`)],
    ['no free descriptor', 'resource-limit-reached', limited('RLIMIT_NOFILE', '3')],
    ['no free address space', 'resource-limit-reached', limited('RLIMIT_AS', '1 << 20')],
    ['a dnotify watch', 'uses-dnotify', python(DNOTIFY)],
  ];
  // No program can have this state on a machine without the feature.
  if (readFileSync('/proc/cpuinfo', 'utf8').includes(' ospke'))
    cases.push(['a protection key', 'uses-protection-keys', python(PROTECTION_KEY)]);
  if (readFileSync('/proc/kallsyms', 'utf8').includes('sys_mseal'))
    cases.push(['sealed memory', 'uses-mseal', python(SEAL)]);
  if (existsSync('/sys/kernel/mm/hugepages/hugepages-2048kB'))
    cases.push(['a mapped memfd with huge pages', 'unsupported-kernel-object', python(HUGE_MEMFD)]);
  if (existsSync('/proc/self/numa_maps'))
    cases.push(['a NUMA policy', 'uses-numa-policy', python(NUMA_POLICY)]);

  test.each(cases)('refuses a program with %s', async (_name, code, argv) => {
    const program = await start(argv);
    expect(await refusalOf(program, 'n2')).toMatch(refusalStderr('migrate', code));
    await finish(program);
  });

  test('refuses a program while a SIGTRAP is pending for a secondary thread or for the process', async () => {
    const program = await start(
      python(`import signal, threading
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTRAP, signal.SIGILL, signal.SIGABRT])
def hold(name): step(name); assert signal.sigtimedwait([signal.SIGTRAP], 0)
def work(): signal.raise_signal(signal.SIGTRAP); hold('ready')
thread = threading.Thread(target=work); thread.start(); thread.join()
os.kill(os.getpid(), signal.SIGTRAP); hold('shared')
os.kill(os.getpid(), signal.SIGILL); signal.raise_signal(signal.SIGABRT); step('other signals')`),
    );
    // krgps runs the same preflight as migrate, but does not wait 3 s for the delivery of the signal.
    const obstacle = (): Promise<string> =>
      lab.output('n1', ['krgps', '-o', 'cantmove', '-p', String(program.pid)]);
    expect(await obstacle()).toMatch(refusalText('sigtrap-pending', program.pid));
    await advance(program, /shared/);
    expect(await obstacle()).toMatch(refusalText('sigtrap-pending', program.pid));
    await advance(program, /other signals/);
    await migrateTo(lab, program.pid, 'n2');
    await finish(program);
  });

  // Standard input is a pipe too. Pipes of one page keep the user far below fs.pipe-user-pages-soft.
  test('refuses a program with 1025 readable pipes, and migrates the program with 1024', async () => {
    const program = await start(
      python(`import fcntl, resource; resource.setrlimit(resource.RLIMIT_NOFILE, (4096, 4096))
for _ in range(1024): reader, writer = os.pipe(); fcntl.fcntl(reader, fcntl.F_SETPIPE_SZ, 4096)
os.dup(0); step('ready'); os.close(reader); os.close(writer); step('closed')`),
    );
    expect(await refusalOf(program, 'n2')).toMatch(refusalStderr('migrate', 'too-many-pipes', 1025, 1024));
    await advance(program, /closed/);
    await migrateTo(lab, program.pid, 'n2');
    await finish(program);
  });

  test('refuses a program that has yet to use its semaphore, but not the other programs of the user', async () => {
    const bystander = await start(python(`step('ready')`));
    const script = '$| = 1; $id = semget(0, 1, 0600); print "ready\\n"; <STDIN>; semctl($id, 0, 0, 0) or die';
    const program = await start(['perl', '-e', script]);
    expect(await refusalOf(program, 'n2')).toMatch(refusalStderr('migrate', 'may-use-semaphore'));
    await migrateTo(lab, bystander.pid, 'n2');
    await finish(program);
    await finish(bystander);
  });

  test('does not take the restore of the previous migration for a debugger', async () => {
    const program = await start(python(`step('ready')`));
    writeFileSync(failpoint('target-resuming', 'n2'), 'pause');
    const migration = lab.exec('n1', ['migrate', String(program.pid), 'n2']);
    try {
      await eventually(
        () => lab.exec('n2', ['krgps', '-o', 'cantmove', '-p', String(program.pid)]),
        ({ stdout }) => refusalText('restore-in-progress').test(stdout),
      );
    } finally {
      rmSync(failpoint('target-resuming', 'n2'));
    }
    expect(await migration).toMatchObject({ code: 0 });
    await migrateTo(lab, program.pid, 'n3');
    await finish(program);
  });

  test('refuses a 32-bit program even with --force, but lets one that started remotely return', async () => {
    const path = join(freshDirectory(), 'i386');
    const source = join(__dirname, '../../fixtures/i386.c');
    execFileSync('gcc', ['-m32', '-static', '-nostdlib', '-fno-pie', '-no-pie', '-o', path, source]);
    const local = await start([path]);
    expect(await refusalOf(local, '--force', 'n2')).toMatch(refusalStderr('migrate', 'program-is-32-bit'));
    await finish(local);
    const remote = await start(['krgrun', '--node', 'n2', path]);
    await migrateTo(lab, remote.pid, 'n1');
    await finish(remote);
  });
});

describe('supplementary groups', () => {
  const gids = (first: number, count: number): number[] => Array.from({ length: count }, (_, i) => first + i);

  async function startInGroups(uid: number, groups: readonly number[]): Promise<Program> {
    const credentials = [`--reuid=${uid}`, `--regid=${uid}`, `--groups=${groups.join()}`];
    const running = lab.spawn('n1', ['setpriv', ...credentials, 'sh', '-c', 'echo $$; read line'], {
      cwd: '/',
    });
    return { running, pid: Number((await running.waitForOutput(/^(\d+)\n/))[1]) };
  }

  test.each([
    ['longest', [100, 101, ...gids(20_000, 679), 1000]],
    ['largest', gids(1, 973)],
  ])('migrates a program with the %s list that CRIU can dump', async (_, groups) => {
    const program = await startInGroups(51_000, groups);
    for (const node of ['n2', 'n1']) await migrateTo(lab, program.pid, node);
    await finish(program);
  });

  test.each([
    ['one digit too many', 51_000, [100, 101, ...gids(20_000, 680)]],
    ['one group too many', 51_000, gids(1, 974)],
    ["more groups than krg's helpers accept", 51_000, gids(20_000, 2000)],
    ['too many groups and UID 0', 0, gids(20_000, 700)],
  ])('refuses a program with %s', async (_, uid, groups) => {
    const program = await startInGroups(uid, groups);
    expect(await refusalOf(program, '--force', 'n2')).toMatch(refusalStderr('migrate', 'too-many-groups'));
    await finish(program);
  });
});

describe('state that CRIU drops', () => {
  test('keeps the personality, the machine check policy, the umask and TCP_MAXSEG', async () => {
    const program = await start([
      ...['setarch', 'linux32', '--addr-no-randomize', '--3gb'],
      ...python(`import socket; s = socket.socket(); s.setsockopt(6, socket.TCP_MAXSEG, 777)
os.umask(0o27); libc.prctl(33, 1, 1, 0, 0); step('ready')
for node in range(3):
    step(f'{node}: {libc.personality(-1):x} {os.uname().machine} {libc.prctl(34, 0, 0, 0, 0)} {os.umask(0o27):o} {s.getsockopt(6, socket.TCP_MAXSEG)}')`),
    ]);
    for (const [index, node] of ['n2', 'n3', 'n1'].entries()) {
      await migrateTo(lab, program.pid, node);
      await advance(program, new RegExp(`${index}: .*\n`));
      expect(program.running.stdout).toContain(`${index}: 8040008 i686 1 27 777\n`);
    }
    await finish(program);
  });

  test('keeps periodic timerfds running, and keeps the count of unread expirations', async () => {
    const program = await start(
      python(`import select, struct, time
def timer(period_ns):
    fd = libc.timerfd_create(1, 0); libc.timerfd_settime(fd, 0, struct.pack('4l', 0, period_ns, 0, 1), None); return fd
fast, slow = timer(100_000), timer(10_000_000); time.sleep(0.1); step('ready')
assert struct.unpack('Q', os.read(fast, 8))[0] >= 1000
for fd in fast, fast, slow, slow, slow: assert select.select([fd], [], [], 30)[0]; os.read(fd, 8)`),
    );
    for (const node of ['n2', 'n1']) await migrateTo(lab, program.pid, node);
    await finish(program);
  });

  test('keeps the options of TCP, UDP and Unix sockets', async () => {
    const program = await start(
      python(`from socket import *
listener = create_server(('127.0.0.1', 0)); client = create_connection(listener.getsockname()); server, _ = listener.accept()
udp = socket(type=SOCK_DGRAM); unix, peer = socketpair(type=SOCK_DGRAM)
options = [(listener, SOL_TCP, TCP_FASTOPEN, 7), (client, SOL_TCP, TCP_CONGESTION, b'reno'), (client, SOL_TCP, 16, 1),
           (socket(), SOL_TCP, TCP_WINDOW_CLAMP, 5000), (udp, SOL_IP, 49, 0), (udp, SOL_IP, IP_MULTICAST_IF, inet_aton('127.0.0.1')),
           (unix, SOL_SOCKET, 29, 1)] # 16: TCP_THIN_LINEAR_TIMEOUTS; 49: IP_MULTICAST_ALL; 29: SO_TIMESTAMP
for s, *setting in options: s.setsockopt(*setting)
read = lambda: [s.getsockopt(level, name, 4) for s, level, name, _ in options]
before = read(); step('ready'); assert read() == before, (read(), before)
client.send(b'x'); assert server.recv(1) == b'x'
peer.send(b'x'); assert unix.recvmsg(1, 64)[1]`),
    );
    for (const node of ['n2', 'n3', 'n1']) await migrateTo(lab, program.pid, node);
    await finish(program);
  });

  test('keeps the connections that a dual-stack server has accepted', async () => {
    const program = await start(
      python(`from socket import *
listener = create_server(('::', 0), family=AF_INET6, dualstack_ipv6=True); port = listener.getsockname()[1]
pairs = [(create_connection((host, port)), listener.accept()[0]) for host in ('::1', '127.0.0.1')]
step('ready')
for client, server in pairs: client.send(b'x'); server.send(server.recv(1)); assert client.recv(1) == b'x'`),
    );
    for (const node of ['n2', 'n1']) await migrateTo(lab, program.pid, node);
    await finish(program);
  });

  test('keeps IP_RECVTOS', async () => {
    const program = await start(
      python(`import socket; s = socket.socket(type=socket.SOCK_DGRAM); s.setsockopt(0, socket.IP_RECVTOS, 1)
step('ready'); assert s.getsockopt(0, socket.IP_RECVTOS) == 1`),
    );
    await migrateTo(lab, program.pid, 'n2');
    await finish(program);
  });
});

describe('revoked access', () => {
  const PRELUDE = `os.mkdir('d'); open('d/f', 'w').write('data'); libc.mmap.restype = ctypes.c_void_p
def map_file(): fd = os.open('d/f', 0); address = libc.mmap(None, 4, 1, 2, fd, 0); os.close(fd); return address
`;

  // The preflight skips these checks if homefs does not answer within a second. CRIU then fails instead.
  const awaitRefusal = ({ pid }: Program, refusal: RegExp): Promise<unknown> =>
    eventually(
      () => lab.exec('n1', ['migrate', String(pid), 'n3']),
      ({ stderr }) => refusal.test(stderr),
    );

  test.each([
    ['an unreadable working directory', 'n2', "os.chdir('d')", 0o311, /working directory \S+\/d\./],
    ['an unsearchable working directory', 'n2', "os.chdir('d')", 0o600, /working directory \S+\/d\./],
    ['a file open below an unsearchable directory', 'n2', "f = open('d/f')", 0o600, /open file \S+\/d\/f\./],
    ['a file mapped below an unsearchable directory', 'n2', 'map_file()', 0o600, /the file \S+\/d\/f\./],
    ['a file open below an unsearchable directory', 'n1', "f = open('d/f')", 0o600, /open file \S+\/d\/f\./],
  ])('refuses a guest with %s on %s until access is restored', async (_, node, use, mode, name) => {
    const program = await start(
      python(`${PRELUDE}d = os.path.abspath('d'); step('ready')
${use}; os.chmod(d, ${mode}); step('revoked'); os.chmod(d, 0o700); step('granted')`),
    );
    for (const stop of new Set(['n2', node])) await migrateTo(lab, program.pid, stop);
    await advance(program, /revoked/);
    await awaitRefusal(program, refusalText('file-access-denied', name));
    await advance(program, /granted/);
    await migrateTo(lab, program.pid, 'n3');
    await finish(program);
  });

  test.each([
    ['an unreadable file', 'n1', "os.chmod('d/f', 0)", 'file-access-denied'],
    ['an unreadable file', 'n2', "os.chmod('d/f', 0)", 'file-access-denied'],
    ['a file in an unsearchable directory', 'n1', "os.chmod('d', 0)", 'file-access-denied'],
    ['a file in an unsearchable directory', 'n2', "os.chmod('d', 0)", 'watched-file-unreachable'],
    [
      'a symbolic link',
      'n1',
      "os.symlink('d', 'l'); libc.inotify_add_watch(watcher, b'l', 0x2000004)",
      'watched-file-unreachable',
    ],
    ['a deleted file', 'n1', "f = open('d/f'); os.unlink('d/f')", 'watched-file-unreachable'],
    ['a deleted file', 'n2', "f = open('d/f'); os.unlink('d/f')", 'watched-file-unreachable'],
  ] as const)(
    'refuses a program that watches %s on %s until the watch is gone',
    async (_, node, revoke, code) => {
      const program = await start(
        python(`${PRELUDE}watcher = libc.inotify_init(); libc.inotify_add_watch(watcher, b'd/f', 2); step('ready')
${revoke}; step('revoked'); os.close(watcher); step('closed')`),
      );
      if (node !== 'n1') await migrateTo(lab, program.pid, node);
      await advance(program, /revoked/);
      await awaitRefusal(program, refusalText(code));
      await advance(program, /closed/);
      await migrateTo(lab, program.pid, 'n3');
      await finish(program);
    },
  );

  test.each([
    ['mapped', "a = map_file(); os.chmod('d/f', 0)", "(ctypes.string_at(a, 4), os.stat('d/f').st_mode)"],
    [
      'deleted',
      "f = os.open('d/f', 0); os.chmod(f, 0); os.unlink('d/f')",
      '(os.read(f, 4), os.stat(f).st_mode)',
    ],
  ])("brings a program home with the user's own unreadable %s file", async (_, use, state) => {
    const program = await start(
      python(`${PRELUDE}${use}; step('ready'); assert ${state} == (b'data', 0o100000)`),
    );
    for (const node of ['n2', 'n1']) await migrateTo(lab, program.pid, node);
    await finish(program);
  });
});

describe('no one-way trips', () => {
  test('migrates a large program with descriptor 4000', async () => {
    const program = await start(
      python(`import resource; resource.setrlimit(resource.RLIMIT_NOFILE, (4096, 4096))
data = b'x' * (8 << 20); os.dup2(os.open('/dev/zero', 0), 4000); step('ready'); assert os.read(4000, 1) == bytes(1)`),
    );
    await migrateTo(lab, program.pid, 'n2');
    await finish(program);
  });

  test('keeps the inotify watches of a file and a directory on every node', async () => {
    const program = await start(
      python(`os.mkdir('d'); open('f', 'w').close(); watcher = libc.inotify_init()
watches = [libc.inotify_add_watch(watcher, name, 2) for name in (b'f', b'd')]; step('ready')
for watch, name in zip(watches, ('f', 'd/g')):
    with open(name, 'w') as file: file.write('x')
    assert os.read(watcher, 4096)[0] == watch`),
    );
    for (const node of ['n2', 'n3', 'n1']) await migrateTo(lab, program.pid, node);
    await finish(program);
  });

  test('follows an open log, a mapped file and the working directory that are renamed at home', async () => {
    const directory = freshDirectory();
    const program = await start(
      python(`log = open('log', 'a'); open('data', 'w').write('mapped'); data = os.open('data', 0)
libc.mmap.restype = ctypes.c_void_p; address = libc.mmap(None, 6, 1, 2, data, 0); os.close(data)
os.mkdir('cwd'); os.chdir('cwd'); step('ready')
log.write(ctypes.string_at(address, 6).decode() + ' ' + os.path.basename(os.getcwd())); log.close()`),
      directory,
    );
    const rename = (from: string, to: string): Promise<string> =>
      lab.output('n1', ['sh', '-ec', `for name in log data cwd; do mv $name${from} $name${to}; done`], {
        cwd: directory,
      });
    await migrateTo(lab, program.pid, 'n2');
    await rename('', '.1');
    await migrateTo(lab, program.pid, 'n3');
    await rename('.1', '.2');
    await migrateTo(lab, program.pid, 'n1');
    await finish(program);
    expect(await lab.output('n1', ['cat', join(directory, 'log.2')])).toBe('mapped cwd.2');
  });

  test('migrates an epoll instance that got more targets after a worker was forked', async () => {
    const program = await start(
      python(`import select; poll = select.epoll(); stop, stopper = os.pipe()
if os.fork() == 0: os.read(stop, 1); os._exit(0)
r, w = os.pipe(); poll.register(r, select.EPOLLIN); step('ready')
os.write(w, b'x'); assert poll.poll() == [(r, select.EPOLLIN)]; os.write(stopper, b'x'); os.wait()`),
    );
    for (const node of ['n2', 'n1']) await migrateTo(lab, program.pid, node);
    await finish(program);
  });
});

test.each([
  [
    'TCP',
    `listener = socket.create_server(("127.0.0.1", 0))
ours = socket.create_connection(listener.getsockname()); theirs, _ = listener.accept(); listener.close()`,
  ],
  ['Unix', 'ours, theirs = socket.socketpair()'],
])('migrates a program only after it has read the error of a %s connection', async (_, connect) => {
  const program = await start(
    python(`import select, socket
${connect}
ours.send(b"unread"); select.select([theirs], [], []); theirs.close(); select.select([ours], [], [])
step("ready")
try: ours.recv(1)
except ConnectionResetError: step("reset")`),
  );
  expect(await refusalOf(program, 'n2')).toMatch(refusalText('connection-error-unread', 'end of the data'));
  await advance(program, /reset/);
  await migrateTo(lab, program.pid, 'n2');
  await finish(program);
});
