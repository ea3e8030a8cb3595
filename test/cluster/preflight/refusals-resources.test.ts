// Tests the refusal to migrate a process that holds a resource which cannot be migrated. The message must
// name the resource, and the preflight check must find the resource without freezing the process.
import { writeFileSync } from 'node:fs';
import type { Lab } from '../../helpers/lab';
import { eventually, migrateTo, scratchDirectory } from '../../helpers/migration';
import { killFixture, refusalOf, startFixture } from '../../helpers/refusals';
import { sharedLab } from '../../helpers/shared-lab';
import { refusalText } from '../../helpers/refusal-matchers';

const scratch = scratchDirectory();
let lab: Lab;
let reasonsByName: ReadonlyMap<string, string>;

// Starting a process and querying it takes seconds, so all cases run together: every script in RESOURCES
// becomes a process, and one command then collects all the refusals.
beforeAll(async () => {
  lab = await sharedLab();
  RESOURCES.forEach(([, script], index) => writeFileSync(`${scratch.path}/held-${index}`, PREAMBLE + script));
  const all = lab.spawn('n1', [
    'bash',
    '-c',
    `cd ${scratch.path}; for i in {0..${RESOURCES.length - 1}}; do (exec python3 held-$i > ready-$i) & done; wait`,
  ]);
  const ready = await eventually(
    async () => lab.output('n1', ['bash', '-c', `cd ${scratch.path}; cat ready-* 2>/dev/null; true`]),
    (text) => text.match(/^ready \d+$/gm)?.length === RESOURCES.length,
    60_000,
  );
  expect(all.hasEnded).toBe(false);
  expect(ready).toMatch(/^(ready \d+\n?)+$/);
  reasonsByName = await collectRefusals();
}, 180_000);

// Tries to migrate each process, and returns the refusal messages by case name. Checks that migrate and krgps
// give the same reason, and that the process's start time and cgroup are unchanged. A process that is frozen
// for a dump would be moved to another cgroup.
async function collectRefusals(): Promise<Map<string, string>> {
  const script = `cd ${scratch.path}; for i in {0..${RESOURCES.length - 1}}; do
    read -r _ pid < ready-$i; state() { cut -d' ' -f22 /proc/$pid/stat; tail -1 /proc/$pid/cgroup; }
    before=$(state); said=$(migrate $pid n2 2>&1); code=$?; [ "$before" = "$(state)" ] && untouched=untouched || untouched=touched
    echo "$i|$pid|$code|$untouched|$said"
  done; echo; krgps --no-headers -o pid,cantmove`;
  const [migrateOutput = '', psOutput = ''] = (
    await lab.output('n1', ['bash', '-c', script], { timeoutMs: 120_000 })
  ).split('\n\n');
  const reasons = new Map(
    psOutput
      .split('\n')
      .map((line) => /^\s*(\d+) (.*?)\s*$/.exec(line))
      .map((match) => [match?.[1], match?.[2]]),
  );
  return new Map(
    migrateOutput
      .split('\n')
      .map((line) => line.split('|'))
      .map(([index, pid, code, untouched, output]) => {
        expect({ said: output, code, untouched }).toEqual({
          said: `migrate: ${pid} (python3) cannot migrate: ${reasons.get(pid)}`,
          code: '1',
          untouched: 'untouched',
        });
        return [RESOURCES[Number(index)]?.[0] ?? '', reasons.get(pid) ?? ''];
      }),
  );
}

afterAll(async () => {
  await lab.stop();
  scratch.remove();
});

const PREAMBLE = `
import ctypes, mmap, os, socket, struct, sys, threading, time
libc = ctypes.CDLL(None, use_errno=True)
D = '${scratch.path}'
def ready(pid=os.getpid()):
    print('ready', pid, flush=True)
    time.sleep(600)
def child():
    ready(fork_paused())
def fork_paused():
    pid = os.fork()
    if pid == 0: time.sleep(600)
    return pid
def without_main_thread(action):
    def run():
        while 'zombie' not in open('/proc/self/status').read(): time.sleep(0.01)
        action()
    threading.Thread(target=run).start(); libc.syscall(60, 0) # SYS_exit
`;

const FILTER = `
program = ctypes.create_string_buffer(struct.pack('HBBI', 6, 0, 0, 0x7fff0000))
filter = ctypes.create_string_buffer(struct.pack('HxxxxxxQ', 1, ctypes.addressof(program)))
libc.prctl(38, 1, 0, 0, 0)
assert libc.prctl(22, 2, filter) == 0
ready()`;

const RESOURCES: readonly (readonly [string, string, RegExp])[] = [
  [
    'a raw socket',
    's = socket.socket(socket.AF_INET, socket.SOCK_RAW, 1); ready()',
    refusalText('socket-not-migratable', 'a raw socket', /descriptor \d+/),
  ],
  [
    'a packet socket',
    's = socket.socket(socket.AF_PACKET, socket.SOCK_RAW); ready()',
    refusalText('socket-not-migratable', 'a packet socket', /descriptor \d+/),
  ],
  [
    'a listening Unix socket',
    "s = socket.socket(socket.AF_UNIX); s.bind(D + '/socket'); s.listen(); ready()",
    refusalText('socket-not-migratable', /listening on .*\/socket/, /descriptor \d+/),
  ],
  [
    'a userfaultfd',
    'assert libc.syscall(323, 0) >= 0; ready()',
    refusalText('uses-userfaultfd', /descriptor \d+/),
  ],
  [
    'a perf event',
    "a = ctypes.create_string_buffer(struct.pack('IIQ', 1, 112, 1).ljust(112, b'\\0')); assert libc.syscall(298, a, 0, -1, -1, 0) >= 0; ready()",
    refusalText('uses-perf-event', /descriptor \d+/),
  ],
  [
    'a BPF map',
    "a = ctypes.create_string_buffer(struct.pack('IIII', 2, 4, 4, 1).ljust(72, b'\\0')); assert libc.syscall(321, 0, a, 72) >= 0; ready()",
    refusalText('uses-bpf', /descriptor \d+/),
  ],
  [
    'fanotify',
    'assert libc.fanotify_init(0, 0) >= 0; ready()',
    refusalText('uses-fanotify', /descriptor \d+/),
  ],
  [
    'memory shared with its parent',
    'm = mmap.mmap(-1, 4096); child()',
    refusalText('shared-memory', '/dev/zero (deleted)', /\d+ \(python3\)/),
  ],
  [
    'a memfd shared with its parent',
    "f = os.memfd_create('common'); child()",
    refusalText('shared-unlinked-file', '/memfd:common (deleted)', /descriptor \d+/, /\d+ \(python3\)/),
  ],
  [
    'a deleted file shared with its parent',
    "f = open(D + '/deleted', 'w'); os.unlink(f.name); child()",
    refusalText('shared-unlinked-file', '/deleted (deleted)'),
  ],
  ...[
    ['an eventfd', 'os.eventfd(0)'],
    ['a timerfd', 'libc.timerfd_create(1, 0)'],
    ['an inotify instance', 'libc.inotify_init()'],
    ['a pty master', 'os.openpty()'],
  ].map(
    ([object = '', code = '']) =>
      [
        `${object} shared with its parent`,
        `${code}; child()`,
        refusalText('shared-kernel-object', object, /descriptor \d+/),
      ] as const,
  ),
  ...(
    [
      ['memory', 'm = mmap.mmap(-1, 4096)', 'shared-memory'],
      ['a UDP socket', "s = socket.socket(type=2); s.bind(('127.0.0.1', 0))", 'shared-socket'],
      ['an eventfd', 'os.eventfd(0)', 'shared-kernel-object'],
      ['an IPC namespace', 'assert libc.unshare(0x08000000) == 0', 'shared-ipc-namespace'],
    ] as const
  ).map(
    ([object, create, code]) =>
      [
        `${object} shared with a parent whose main thread has exited`,
        `${create}; pid = fork_paused(); without_main_thread(lambda: ready(pid))`,
        refusalText(code),
      ] as const,
  ),
  [
    'a tracee whose main thread has exited',
    `reader, writer = os.pipe()
if (pid := os.fork()) == 0:
    assert libc.ptrace(0x4206, int(os.read(reader, 20)), 0, 0) == 0 # PTRACE_SEIZE
    ready(os.getpid())
without_main_thread(lambda: (os.write(writer, b'%d' % threading.get_native_id()), time.sleep(600)))`,
    refusalText('traces-other-process'),
  ],
  [
    'an epoll descriptor inherited from its parent',
    `import select
e = select.epoll(); r, w = os.pipe(); e.register(r); os.set_inheritable(e.fileno(), True)
pid = os.fork()
if pid == 0: os.execv('/usr/bin/python3', ['python3', '-c', 'import time; time.sleep(600)'])
while os.path.exists(f'/proc/{pid}/fd/{r}'): time.sleep(0.01)
ready(pid)`,
    refusalText('inherited-epoll', /descriptor \d+/),
  ],
  [
    'an unlinked file that has another hard link',
    "f = open(D + '/one', 'w'); os.link(f.name, D + '/two'); os.unlink(f.name); ready()",
    refusalText('deleted-file-has-other-link', '/one', /descriptor \d+/),
  ],
  [
    'a mapped device',
    "f = os.open('/dev/loop0', os.O_RDONLY); libc.mmap.restype = ctypes.c_void_p; assert libc.mmap(None, 4096, 1, 1, f, 0) != ctypes.c_void_p(-1).value; os.close(f); ready()",
    refusalText('device-mapped', '/dev/loop0'),
  ],
  [
    'a mapped TCP socket',
    'import socket; s = socket.socket(); libc.mmap.restype = ctypes.c_void_p; assert libc.mmap(None, 4096, 1, 1, s.fileno(), 0) != ctypes.c_void_p(-1).value; s.close(); ready()',
    refusalText('unsupported-kernel-object', /socket:\[\d+\]/),
  ],
  ['a changed root directory', 'os.chroot(D); ready()', refusalText('uses-chroot')],
  [
    'a network namespace of its own',
    'libc.unshare(0x40000000); ready()',
    refusalText('private-namespace', ' net '),
  ],
  [
    'a user namespace of its own',
    'libc.unshare(0x10000000); ready()',
    refusalText('private-namespace', ' user '),
  ],
  [
    'a mount namespace of its own',
    'libc.unshare(0x00020000); ready()',
    refusalText('private-namespace', ' mnt '),
  ],
  [
    'a child in a PID namespace of its own',
    'libc.unshare(0x20000000); os.fork() or time.sleep(600); ready()',
    refusalText('private-namespace', /child \d+ \(python3\)/, ' pid '),
  ],
  [
    'a PID namespace for its future children',
    'libc.unshare(0x20000000); ready()',
    refusalText('unsupported-kernel-object', 'a thread with its own'),
  ],
  [
    'a memfd with huge pages',
    "os.memfd_create('a/b', os.MFD_HUGETLB); ready()",
    refusalText('unsupported-kernel-object', 'a memfd with huge pages', /descriptor \d+/),
  ],
  [
    'an eventfd in semaphore mode',
    'os.eventfd(2, os.EFD_SEMAPHORE); ready()',
    refusalText('unsupported-kernel-object', 'semaphore mode', /descriptor \d+/),
  ],
  [
    'an eventfd whose count needs more than 32 bits',
    'os.eventfd_write(os.eventfd(0), 1 << 32); ready()',
    refusalText('unsupported-kernel-object', 'an eventfd with a count', /descriptor \d+/),
  ],
  [
    'a write-only file from O_TMPFILE',
    'os.open(D, os.O_TMPFILE | os.O_WRONLY); ready()',
    refusalText('unsupported-kernel-object', 'has no name yet', /descriptor \d+/),
  ],
  ...Object.entries({
    CLONE_NEWTIME: 0x80,
    CLONE_FS: 0x200,
    CLONE_FILES: 0x400,
    CLONE_NEWCGROUP: 0x2000000,
    CLONE_NEWUTS: 0x4000000,
    CLONE_NEWIPC: 0x8000000,
    CLONE_NEWPID: 0x20000000,
    CLONE_NEWNET: 0x40000000,
  }).map(
    ([flag, value]) =>
      [
        `a thread that has unshared ${flag}`,
        `import threading; threading.Thread(target=lambda: (libc.unshare(${value}), ready())).start(); time.sleep(600)`,
        refusalText('unsupported-kernel-object', 'a thread with its own'),
      ] as const,
  ),
  [
    'a POSIX message queue',
    "n = b'/q%d' % os.getpid(); assert libc.mq_open(n, os.O_CREAT | os.O_RDWR, 0o600, None) >= 0; libc.mq_unlink(n); ready()",
    refusalText('uses-posix-message-queue', /queue \/q\d+/, /descriptor \d+/),
  ],
  [
    'a pidfd of its parent',
    'f = os.pidfd_open(os.getppid()); ready()',
    refusalText('pidfd-of-other-process', /descriptor \d+/),
  ],
  [
    'a socket file that is open with O_PATH',
    "socket.socket(socket.AF_UNIX).bind(D + '/named'); f = os.open(D + '/named', os.O_PATH); ready()",
    refusalText('unsupported-kernel-object', /socket file .*\/named/),
  ],
  ['a seccomp filter', FILTER, refusalText('seccomp-filter')],
  [
    'a thread that has its own seccomp filter',
    `import threading; threading.Thread(target=exec, args=("""${FILTER}""", globals())).start(); time.sleep(600)`,
    refusalText('seccomp-filter'),
  ],
];

test.each(RESOURCES)('refuses to migrate a process with %s', (name, _script, message) => {
  expect(reasonsByName.get(name)).toMatch(message);
});

// migrate would wait for these states to end, so the test asks krgps, which runs the same preflight once.
test('finds the socket and pty queues that CRIU cannot dump, and accepts the others', async () => {
  const cases = [
    ['connection-not-accepted', 'c = socket(AF_UNIX); c.connect(outside.getsockname())'],
    [
      'connect-in-progress', // the first client fills the backlog
      "s = create_server(('127.0.0.1', 0), backlog=0); a = create_connection(s.getsockname()); select([s], [], []); " +
        'b = socket(); b.setblocking(False); b.connect_ex(s.getsockname())',
    ],
    ['socket-queue-not-empty', "a, b = socketpair(); b.send(b'x'); a.send(b'x'); a.close()"],
    ['socket-queue-not-empty', "a, b = socketpair(); b.setsockopt(SOL_SOCKET, SO_PASSCRED, 1); a.send(b'x')"],
    ['socket-queue-not-empty', "a, b = socketpair(); send_fds(a, [b'x'], [1])"],
    ['socket-queue-not-empty', "a, b = socketpair(type=SOCK_DGRAM); send_fds(a, [b''], [a.fileno()])"],
    ['socket-queue-not-empty', "a, b = socketpair(type=SOCK_DGRAM); a.send(b''); a.send(b'x')"],
    ['socket-queue-not-empty', "a, b = socketpair(type=SOCK_SEQPACKET); a.send(b'x'); a.send(b'')"],
    ['socket-queue-not-empty', "a, b = socketpair(); a.send(b'x', MSG_OOB)"],
    ['socket-queue-not-empty', 'a, b = socketpair(); a.setsockopt(SOL_SOCKET, 42, 0) # SO_PEEK_OFF'],
    ['socket-not-migratable', 's = socket(); s.setsockopt(SOL_SOCKET, 60, 1) # SO_ZEROCOPY'],
    ['socket-not-migratable', "s = socket(); s.setsockopt(SOL_SOCKET, SO_BINDTODEVICE, b'lo')"],
    ['socket-not-migratable', 's = socket(); s.setsockopt(SOL_IP, IP_OPTIONS, bytes([1, 1, 1, 0]))'],
    ['socket-not-migratable', 's = socket(type=SOCK_DGRAM); s.setsockopt(SOL_UDP, 1, 1) # UDP_CORK'],
    ['terminal-not-migratable', 'm, s = os.openpty(); os.close(s)'],
    ['terminal-not-migratable', 'm, s = os.openpty(); os.write(s, bytes(4000)); await_unread(m, 4000)'],
    [
      'terminal-not-migratable',
      'm, s = os.openpty(); tty.setraw(s); os.write(m, bytes(4000)); await_unread(s, 4000)',
    ],
    [
      'terminal-not-migratable',
      "m, s = os.openpty(); fcntl.ioctl(m, tty.TIOCPKT, b'1111'); os.write(s, b'x'); await_unread(m, 1)",
    ],
    ['none', 'm, s = os.openpty(); os.write(s, bytes(3000)); await_unread(m, 3000)'],
    ['none', 'os.eventfd(0)'], // the parent has another eventfd, and shares its epoll instance
    ['none', 'a, b = socketpair(type=SOCK_SEQPACKET); a.close(); c, d = socketpair(type=SOCK_DGRAM)'],
    ['none', "a, b = socketpair(); send_fds(a, [b'xy'], [1]); recv_fds(b, 1, 1)"],
    [
      'socket-queue-not-empty',
      "s = socket(AF_NETLINK, SOCK_RAW); s.send(struct.pack('IHH12x', 20, 18, 0x301))",
    ],
    [
      'socket-queue-not-empty',
      "s = socket(type=SOCK_DGRAM); s.setsockopt(SOL_UDP, 1, 1); s.sendto(b'x', ('127.0.0.1', 9))",
    ],
    [
      'none',
      "a, b = socketpair(); a.send(b'x'); c, d = socketpair(); c.send(b'x'); c.close(); e = socket(AF_UNIX)",
    ],
  ];
  const driver = `
import fcntl, os, re, signal, struct, subprocess, sys, time, tty
from select import epoll, select
from socket import *
def await_unread(fd, count):
    while fcntl.ioctl(fd, tty.FIONREAD, bytes(4)) != struct.pack('i', count): time.sleep(0.01)
outside = socket(AF_UNIX); outside.bind(''); outside.listen()
event, inherited_epoll = os.eventfd(0), epoll()
for code in sys.argv[1:]:
    done, doing = os.pipe()
    if (pid := os.fork()) == 0:
        os.close(event); exec(code); outside.close(); os.close(done); os.close(doing); signal.pause()
    os.close(doing); os.read(done, 1); os.close(done)
    reason = subprocess.check_output(['krgps', '-o', 'cantmove=', '-p', str(pid)], text=True)
    print(*re.findall(r'\\[([a-z-]+)]', reason) or ['none']); os.kill(pid, 9); os.wait()`;
  const output = await lab.output('n1', ['python3', '-c', driver, ...cases.map(([, code = '']) => code)]);
  expect(output.split('\n')).toEqual(cases.map(([code]) => code));
});

const AS_USER = ['setpriv', '--reuid', '51000', '--regid', '51000', '--clear-groups', 'env', '-C', '/'];

// Runs Python code as a user. The code finds a new directory in `path`.
function startAsUser(code: string, ...prefix: string[]): ReturnType<typeof startFixture> {
  const script = `import os, signal, socket, tempfile
path = tempfile.mkdtemp(dir='/tmp'); ${code}
print('ready', os.getpid(), flush=True); signal.pause()`;
  return startFixture(lab, [...AS_USER, ...prefix, '/usr/bin/python3', '-c', script]);
}

test.each([
  ['a working directory', 'os.chdir(path)', []],
  ["a guest's open directory", 'f = os.open(path, os.O_RDONLY)', ['krgrun', '--node', 'n3']],
])('refuses %s that its owner may not read', async (_, use, prefix) => {
  const fixture = await startAsUser(`${use}; os.chmod(path, 0o300)`, ...prefix);
  const { stderr } = await lab.exec('n1', ['migrate', '--force', String(fixture.pid), 'n2']);
  expect(stderr).toMatch(refusalText('file-access-denied', 'directory /tmp/'));
  await killFixture(lab, fixture);
});

test('names the child that has mapped a socket', async () => {
  const fixture = await startAsUser(`import ctypes; s = socket.socket(); done, doing = os.pipe()
if os.fork() == 0: ctypes.CDLL(None).mmap(None, 4096, 1, 1, s.fileno(), 0); os.write(doing, b'x'); signal.pause()
os.read(done, 1)`);
  const child = await lab.output('n1', ['pgrep', '-P', String(fixture.pid)]);
  const message = await refusalOf(lab, fixture.pid);
  await lab.output('n1', ['kill', child]);
  await killFixture(lab, fixture);
  expect(message).toMatch(refusalText('unsupported-kernel-object', `process ${child}`, /socket:\[\d+\]/));
});

test("migrates a guest's accepted Unix connection whose listener is deleted", async () => {
  const fixture = await startAsUser(
    `l, c = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
l.bind(path + '/s'); l.listen(); c.connect(path + '/s'); a = l.accept(); l.close(); os.unlink(path + '/s')`,
    ...['krgrun', '--node', 'n3'],
  );
  await migrateTo(lab, fixture.pid, 'n2');
  await killFixture(lab, fixture);
});

test("refuses a guest's listening Unix socket whose file is deleted", async () => {
  const fixture = await startAsUser(
    `l = socket.socket(socket.AF_UNIX); l.bind(path + '/s'); l.listen(); os.unlink(path + '/s')`,
    ...['krgrun', '--node', 'n3'],
  );
  expect(await refusalOf(lab, fixture.pid)).toMatch(refusalText('socket-not-migratable', fixture.pid));
  await killFixture(lab, fixture);
});

test.each(['n1', 'n3'])(
  'refuses a listening Unix socket on %s whose path names another socket',
  async (node) => {
    const fixture = await startAsUser(
      `import tempfile, time; time.sleep(0.1); name = tempfile.mkdtemp() + '/s'
l = socket.socket(socket.AF_UNIX); l.bind(name); l.listen(); os.unlink(name); os.mknod(name, 0o140755)`,
      ...['krgrun', '--node', node],
    );
    expect(await refusalOf(lab, fixture.pid)).toMatch(refusalText('socket-not-migratable', fixture.pid));
    await killFixture(lab, fixture);
  },
);

test.each(['n1', 'n3'])('refuses a process on %s whose flock lock only a mapping keeps', async (node) => {
  const file = `/dev/shm/locked-from-${node}`; // on overlayfs, a mapping does not keep the lock
  const fixture = await startAsUser(
    `import ctypes, fcntl; fd = os.open('${file}', os.O_RDWR | os.O_CREAT); os.write(fd, b'x'); fcntl.flock(fd, fcntl.LOCK_EX)
ctypes.CDLL(None).mmap(None, 4096, 1, 1, fd, ctypes.c_long(0)); os.close(fd)`,
    ...['krgrun', '--node', node],
  );
  const { stderr } = await lab.exec('n1', ['migrate', String(fixture.pid), 'n2']);
  expect(stderr).toMatch(refusalText('lock-cannot-migrate', file));
  await killFixture(lab, fixture);
});

test('migrates a process that has locked, mapped and closed a file of counters, as Java does', async () => {
  const fixture = await startAsUser(
    `import ctypes, fcntl; fd = os.open('/dev/shm/counters', os.O_RDWR | os.O_CREAT); os.write(fd, b'x')
fcntl.flock(fd, fcntl.LOCK_EX); ctypes.CDLL(None).mmap(None, 4096, 3, 1, fd, ctypes.c_long(0)); os.close(fd)`,
  );
  expect(await lab.exec('n1', ['migrate', String(fixture.pid), 'n2'])).toMatchObject({ code: 0 });
  await killFixture(lab, fixture);
});

test("refuses a process that adds a second seccomp filter to krgrun's filter", async () => {
  const fixture = await startFixture(lab, ['krgrun', 'python3', '-c', PREAMBLE + FILTER]);
  expect(await refusalOf(lab, fixture.pid)).toMatch(refusalText('seccomp-filter', fixture.pid));
  await killFixture(lab, fixture);
});

test('refuses a program on a nested overlay file system, unless the kernel reports its real path', async () => {
  const runAsRoot = (script: string): Promise<string> =>
    lab.output('n1', ['sh', '-ec', script], { cwd: '/' });
  await runAsRoot(
    'mkdir -p /srv/lower /run/over/files /run/over/work /mnt/over; cp /bin/sleep /srv/lower/dozing; ' +
      'mount -t overlay over -o lowerdir=/srv/lower,upperdir=/run/over/files,workdir=/run/over/work /mnt/over',
  );
  const fixture = await startFixture(lab, ['sh', '-c', 'echo ready $$; exec /mnt/over/dozing 600']);
  const mapped = await runAsRoot(`until grep -m1 -o '/[^ ]*dozing$' /proc/${fixture.pid}/maps; do :; done`);
  // Linux 6.18 reports the file's path in the lower overlay. Linux 7.3 reports the path by which the file was
  // opened.
  if (mapped === '/mnt/over/dozing') await migrateTo(lab, fixture.pid, 'n2');
  else expect(await refusalOf(lab, fixture.pid)).toMatch(refusalText('nested-overlay-file', ' /dozing '));
  await killFixture(lab, fixture);
  // A lazy unmount, because krg's file server on the home node may still have the file open.
  await runAsRoot('umount -l /mnt/over');
});

test('refuses both a tracer and its tracee, and names the other process', async () => {
  const traced = await startFixture(lab, ['bash', '-c', 'echo ready $$; exec sleep 600']);
  const tracer = await startFixture(lab, [
    'bash',
    '-c',
    `echo ready $$; exec strace -qq -o /dev/null -p ${traced.pid}`,
  ]);
  await lab.output('n1', [
    'bash',
    '-c',
    `until grep -q 'TracerPid:.*[1-9]' /proc/${traced.pid}/status && grep -qx sleep /proc/${traced.pid}/comm; do :; done`,
  ]);
  expect(await refusalOf(lab, tracer.pid)).toMatch(
    refusalText('traces-other-process', `${traced.pid} (sleep)`),
  );
  expect(await refusalOf(lab, traced.pid)).toMatch(refusalText('being-traced', `${tracer.pid} (strace)`));
  await killFixture(lab, tracer);
  await killFixture(lab, traced);
});

test('refuses both a tracer and its tracee if only a secondary thread is traced', async () => {
  const script = `thread = threading.Thread(target=os.wait); reader, writer = os.pipe()
if os.fork() == 0:
    assert libc.ptrace(0x4206, int(os.read(reader, 20)), 0, 0) == 0 # PTRACE_SEIZE
    ready(os.getpid())
thread.start(); os.write(writer, b'%d' % thread.native_id)`;
  const tracer = await startFixture(lab, ['python3', '-c', PREAMBLE + script]);
  const { stderr } = await lab.exec('n1', ['migrate', String(tracer.pid), 'n2']);
  expect(stderr).toMatch(refusalText('traces-other-process', '(python3)'));
  const checkpoint = await lab.exec('n1', ['checkpoint', String(tracer.pid)]);
  expect(checkpoint.stderr).toMatch(refusalText('traces-other-process', '(python3)'));
  const tracee = await lab.exec('n1', ['sh', '-c', `migrate $(ps -o ppid= -p ${tracer.pid}) n2`]);
  expect(tracee.stderr).toMatch(refusalText('being-traced', `${tracer.pid} (python3)`));
  await killFixture(lab, tracer);
});

test('refuses a process whose child has migrated, even back home, and names the child and its node', async () => {
  const parent = await startFixture(lab, [
    'bash',
    '-c',
    `sleep 600 & until grep -qx sleep /proc/$!/comm; do :; done; echo $! > ${scratch.path}/child; echo ready $$; wait`,
  ]);
  const child = Number(await lab.output('n1', ['cat', `${scratch.path}/child`]));
  for (const node of ['n2', 'n1']) {
    await lab.output('n1', ['migrate', String(child), node]);
    expect(await refusalOf(lab, parent.pid)).toMatch(
      refusalText('child-is-remote', `${child} (sleep)`, node),
    );
  }
  await lab.exec('n1', ['kill', String(child)]);
  await killFixture(lab, parent);
});
